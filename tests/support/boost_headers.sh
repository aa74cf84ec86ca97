#!/bin/sh
# Prints the include directory of Debian's Boost 1.81, which it unpacks below build/.
set -eu
support=$(cd "$(dirname "$0")" && pwd)
directory=${support%/tests/support}/build/boost_headers
"$support/unpack.sh" "$directory" "$(dpkg --print-architecture)" libboost1.81-dev
echo "$directory/usr/include"
