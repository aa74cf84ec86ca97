#!/usr/bin/env bash
# Compiles all headers and a shape without a warning, with one compiler, standard library and standard.
#
#   platform.sh COMPILER libstdc++|libc++ c++20|c++23 DEPTH
#
# DEPTH says what is checked beyond that:
#   parse   nothing
#   link    two units that include every header link, and the program runs
#   real    the blocks are instantiated for real::env (lockstep/compiled.hpp)
#   sim     the blocks are instantiated for sim::env (lockstep/sim/compiled.hpp)
#
# Exits 77 where the compiler or the library is not installed.
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/common.sh"

[[ $# == 4 && "$2 $3 $4" =~ ^lib(std)?c\+\+\ c\+\+2[03]\ (parse|link|real|sim)$ ]] ||
  fail "usage: $0 COMPILER libstdc++|libc++ c++20|c++23 parse|link|real|sim"
compiler=$1 library=$2 standard=$3 depth=$4

macro() { # NAME
  printf '#include <version>\n%s\n' "$1" | "${compile[@]}" -E -P -x c++ - 2>/dev/null | tail -n 1
}

# Selects the libc++ of the compiler's own release. Debian's libc++ packages conflict with each other, so the headers of
# one that is not installed are unpacked here.
use_libcxx() {
  local release packages package
  release=$(macro __clang_major__)
  compile+=(-stdlib=libc++)
  [[ $(macro _LIBCPP_VERSION) != "$release"* ]] || return 0
  packages=("libc++-$release-dev" "libc++abi-$release-dev")
  (cd "$scratch" && apt-get download -qq "${packages[@]}") || skip "${packages[*]}: not installed, and no download"
  for package in "$scratch"/*.deb; do dpkg-deb --extract "$package" "$scratch/libc++"; done
  unset 'compile[-1]'
  compile+=(-nostdinc++ -isystem "$scratch/libc++/usr/lib/llvm-$release/include/c++/v1")
  [[ $(macro _LIBCPP_VERSION) == "$release"* ]] || fail "${packages[0]} does not hold libc++ $release"
}

# One object, given twice, stands for two units: a definition that is not inline is a duplicate.
check_link() {
  "${compile[@]}" -c "$scratch/unit.cpp" -o "$scratch/unit.o" || fail "$platform: the headers do not compile"
  cp "$scratch/unit.o" "$scratch/other.o"
  echo 'int main() {}' >"$scratch/main.cpp"
  "${compile[@]}" "$scratch"/{main.cpp,unit.o,other.o} -lssl -lcrypto -o "$scratch/program" ||
    fail "$platform: two units do not link"
  "$scratch/program" || fail "$platform: the program of two units does not run"
}

# The names in a service's shape come from the compiler's own signatures. An unpacked libc++ cannot be linked.
check_names() {
  cat >"$scratch/names.cpp" <<'END'
#include "lockstep/service/detail/shape_of.hpp"
namespace {
struct cash {};
template <class T>
struct card { T number; };
struct pay { std::string who; std::variant<cash, card<std::uint8_t>> with; };
}
int main() {
  using namespace lockstep::raft::detail;
  return text_of(shape_of<pay>()) != "{who:string,with:variant<cash:{},card:{number:u8}>}";
}
END
  "${compile[@]}" -c "$scratch/names.cpp" -o "$scratch/names.o" || fail "$platform: a shape does not compile"
  [ "$library" = libstdc++ ] || return 0
  "$compiler" "$scratch/names.o" -o "$scratch/names"
  "$scratch/names" || fail "$platform: a shape has wrong names"
}

use_compiler "$compiler" "-std=${standard/23/2b}" # clang 14 knows C++23 only by that name
[ "$library" = libstdc++ ] || use_libcxx
platform="$compiler $(macro __VERSION__), $library, $standard"

{
  # As their heads tell a program without CMake to use them.
  [ "$depth" != real ] || printf '%s\n' '#define LOCKSTEP_SEPARATE_COMPILATION' '#include "lockstep/compiled.hpp"'
  [ "$depth" != sim ] || printf '%s\n' '#define LOCKSTEP_SEPARATE_SIMULATOR' '#include "lockstep/sim/compiled.hpp"'
  include_everything
  [ "$depth" = link ] || echo '#include "lockstep/sim/guard.hpp"'
} >"$scratch/unit.cpp"

check_names
if [ "$depth" = link ]; then
  check_link
else
  "${compile[@]}" -fsyntax-only "$scratch/unit.cpp" || fail "$platform: the headers do not compile"
fi
echo "$platform: all headers pass ($depth)"
