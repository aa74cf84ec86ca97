#!/usr/bin/env bash
# Runs accepted.cpp. Its ring buffer, its comparator and `summed` must each cause a warning, also from a system header.
#
#   accepted.sh COMPILER [FLAG...]
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/../common.sh"

boost=$("$here/../support/boost_headers.sh")
use_compiler "$@" -std=c++20 -isystem "$boost" -isystem "$include" -Wno-cpp # Abseil 20220623 includes <ciso646>
said=$("${compile[@]}" "$(dirname "$0")/accepted.cpp" -o "$scratch/accepted" -lgtest -lgtest_main 2>&1) || fail "$said"
"$scratch/accepted"
[ "$(grep -c 'warning: .*is not encoded' <<<"$said")" = 3 ] || fail "not three warnings: $said"
