#!/usr/bin/env bash
# Builds examples/small/protobuf, and runs test_protobuf.py on it. LOCKSTEP_BIN is the folder of lockstep-ctl.
#
#   protobuf.sh COMPILER [FLAG...]
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/../common.sh"

root=$(dirname "$include")
use_compiler "$@" -std=c++20 -isystem "$scratch"
cd "$root/examples/small/protobuf"
protoc --cpp_out="$scratch" --python_out="$scratch" catalog.proto
"${compile[@]}" -w -c "$scratch/catalog.pb.cc" -o "$scratch/messages.o"
"${compile[@]}" catalog.cpp "$scratch/messages.o" -lprotobuf -o "$scratch/catalog"
CATALOG_BIN=$scratch PYTHONPATH=$scratch:$root/clients/python:$root/tests/operations \
  python3 -B "$here/foreign/test_protobuf.py"
