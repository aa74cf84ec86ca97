#!/usr/bin/env bash
# Plugins with another Asio or another version of lockstep each keep their own error category.
set -euo pipefail
# shellcheck source=tests/package/common.sh
. "$(dirname "$0")/common.sh"

boost=$("$source/tests/support/boost_headers.sh") || skip "cannot get Boost"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
mkdir -p later/lockstep
sed 's/_MINOR [0-9]*$/_MINOR 99/' "$source/include/lockstep/version.hpp" >later/lockstep/version.hpp

plugin() { # FILE [FLAG...]
  g++ -o "$@" -std=c++20 -shared -fPIC -fvisibility=hidden -I"$source/include" -x c++ - <<'END'
#include <lockstep/base/errors.hpp>
extern "C" { [[gnu::visibility("default")]] const void* category = &lockstep::lockstep_category(); }
END
}
plugin standalone.so
plugin boost.so -DLOCKSTEP_USE_BOOST_ASIO -isystem "$boost"
plugin later.so -Ilater
python3 - ./*.so <<'END' || fail "two plugins share a category"
import ctypes, sys
sys.exit(len({ctypes.c_void_p.in_dll(ctypes.CDLL(each), "category").value for each in sys.argv[1:]}) != 3)
END
