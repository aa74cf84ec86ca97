#!/usr/bin/env bash
# Checks lockstep against the standalone Asio in DIR: a checkout, an unpacked release, a prefix or an include folder.
#
#   [CXX=COMPILER] asio.sh DIR
#
# Compiles every header and instantiates the blocks without a warning. Then builds and runs the quickstart, and the
# tests of what depends most on Asio: recycled frames, cancellation, TCP and the simulator's executor.
# Needs xxHash, OpenSSL and GoogleTest. Exits 1 if a check fails, 2 if DIR holds no Asio or the compiler is missing.
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/common.sh"

oldest=1.22.1
tests=(async/recycled_frames async/task_group async/uncancellable async/wait_list env/socket_tcp sim/env)

refuse() {
  echo "$*" >&2
  exit 2
}

find_asio() { # DIR
  local folder
  for folder in "$1" "$1/include" "$1/asio/include"; do
    if [ -f "$folder/asio.hpp" ] && [ -f "$folder/asio/version.hpp" ]; then
      realpath -- "$folder"
      return
    fi
  done
  refuse "no asio.hpp with asio/version.hpp in $1, $1/include or $1/asio/include: name a folder of standalone Asio"
}

asio_version() {
  local number
  number=$(printf '#include <asio/version.hpp>\nASIO_VERSION\n' | "${compile[@]}" -E -P -x c++ - | tail -n 1)
  [[ $number =~ ^[0-9]+$ ]] || refuse "$asio/asio/version.hpp does not define ASIO_VERSION"
  echo "$((number / 100000)).$((number / 100 % 1000)).$((number % 100))"
}

# The compiler silently takes a header that this Asio lacks from the system's.
expect_no_other_asio() { # SOURCE...
  local used foreign own
  own=$(realpath "$asio/asio")
  "${compile[@]}" -M "$@" >"$scratch/dependencies" || fail "Asio $version: the headers cannot be preprocessed"
  used=$(grep -Eo '[^ ]*/asio(\.hpp|/[^ ]*)' "$scratch/dependencies" | sort -u | xargs realpath -m)
  foreign=$(grep -vF -e "$own" -e "$include/" -e "$root/tests/" -e "$root/examples/" <<<"$used" || true)
  [ -z "$foreign" ] || fail "Asio $version in $asio lacks headers; the compiler would take another Asio's:" \
    "$(head -n 3 <<<"$foreign" | xargs)"
  echo "all $(wc -l <<<"$used") Asio headers in use come from that folder"
}

[ $# = 1 ] || refuse "usage: $0 DIR"
asio=$(find_asio "$1")
root=$(dirname "$include")
compiler=${CXX:-g++}
command -v "$compiler" >/dev/null || refuse "$compiler is not installed; name a compiler in CXX"

# Only Asio is taken from its folder, which may hold other libraries, or be /usr/include.
mkdir "$scratch/include"
ln -s "$asio/asio" "$asio/asio.hpp" "$scratch/include"
use_compiler "$compiler" -std=c++20 -isystem "$scratch/include" -I "$root/tests"
is_clang "$compiler" || compile+=(-fno-canonical-system-headers)
version=$(asio_version)
echo "Asio $version in $asio, with $("$compiler" --version | sed -n 1p)"
printf '%s\n' "$oldest" "$version" | sort --check=quiet --version-sort ||
  fail "Asio $version is too old: lockstep needs $oldest or newer"

{
  include_everything
  printf '#include "lockstep/%s.hpp"\n' sim/guard compiled
} >"$scratch/headers.cpp"
printf '#include "%s.cpp"\n' "${tests[@]}" >"$scratch/tests.cpp"
quickstart=$root/examples/quickstart/quickstart.cpp
expect_no_other_asio "$scratch/headers.cpp" "$scratch/tests.cpp" "$quickstart"

"${compile[@]}" -fsyntax-only "$scratch/headers.cpp" || fail "Asio $version: the headers do not compile"
echo "the headers compile, with the blocks instantiated"

"${compile[@]}" "$quickstart" -o "$scratch/quickstart" || fail "Asio $version: the quickstart does not build"
printed=$(cd "$scratch" && timeout 120 ./quickstart && timeout 120 ./quickstart) ||
  fail "Asio $version: the quickstart fails"
[ "$printed" = "$(printf '%s: hello, log\n' 1 1 2)" ] || fail "Asio $version: the quickstart printed: $printed"
echo "the quickstart writes its log and reads it back after a restart"

# Files that are joined into one unit shadow each other's names, and g++ takes them for headers.
compile+=(-Wno-shadow)
is_clang "$compiler" || compile+=(-Wno-subobject-linkage)
"${compile[@]}" "$scratch/tests.cpp" -lgtest_main -lgmock -lgtest -o "$scratch/tests" ||
  fail "Asio $version: the tests do not build"
(cd "$scratch" && timeout 300 ./tests --gtest_brief=1) || fail "Asio $version: tests fail"
echo "Asio $version passes"
