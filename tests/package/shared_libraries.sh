#!/usr/bin/env bash
# Builds the project in shared/ with hidden visibility against WORK/moved (see check.sh), and runs it.
#
#   shared_libraries.sh gcc|libcxx|boost WORK  header-only: with g++, with clang and libc++, with clang and Boost.Asio
#   shared_libraries.sh blocks WORK            with lockstep::compiled_blocks and g++
#   shared_libraries.sh components WORK        with every compiled library and clang
set -euo pipefail
# shellcheck source=tests/package/common.sh
. "$(dirname "$0")/common.sh"

options=()
case $#:${1:-} in
  2:gcc) CXX=g++ ;;
  2:blocks) CXX=g++ options=(-DCOMPONENTS=compiled) ;;
  2:components) CXX=clang++ options=("-DCOMPONENTS=compiled;program;prkdb") ;;
  2:boost)
    boost=$("$source/tests/support/boost_headers.sh") || skip "cannot get Boost"
    CXX=clang++ options=(-DLOCKSTEP_USE_BOOST_ASIO=ON "-DBoost_INCLUDE_DIR=$boost")
    ;;
  2:libcxx)
    release=$(compgen -G '/usr/lib/llvm-*/include/c++' | grep -om 1 '[0-9]\+') || skip "libc++ is not installed"
    CXX=clang++-$release options=(-DCMAKE_CXX_FLAGS=-stdlib=libc++)
    ;;
  *) fail "usage: see the top of $0" ;;
esac
command -v "$CXX" >/dev/null || skip "$CXX is not installed"

build=$2/shared_$1
rm -rf "$build"
cmake -G Ninja -S "$here/shared" -B "$build" -DCMAKE_CXX_COMPILER="$CXX" -DCMAKE_PREFIX_PATH="$2/moved" "${options[@]}"
cmake --build "$build"
cd "$build"
for library in one two; do ./linked shared $library || fail "the linked library '$library' differs"; done
./exporting shared plugin ./libplugin.so || fail "a plugin differs from a program that exports its symbols"
./plain isolated plugin ./libplugin.so || fail "a plugin's errc differs from that of a program without exports"
for library in scripted symbolic; do
  ./exporting isolated $library ./lib$library.so || fail "the errc of '$library', which hides its symbols, differs"
done
python3 - <<'END' || fail "two plugins of a program without lockstep differ"
import ctypes, sys
arguments = (ctypes.c_char_p * 4)(b"", b"shared", b"plugin", b"./libplugin.so")
sys.exit(ctypes.CDLL("./libhosted.so", ctypes.RTLD_GLOBAL).main(len(arguments), arguments))
END
echo "libraries and plugins agree with their program"
