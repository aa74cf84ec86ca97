#!/usr/bin/env bash
# Checks of the public headers; each prints what is wrong and exits 1.
#
#   check.sh alone               each public header, and each file in uses/, compiles alone without a warning
#   check.sh pure                the headers of pure.txt include no Asio
#   check.sh floors              a header includes nothing from a floor above its own (floors.txt)
#   check.sh moved               each old path of moved.txt forwards to the new one
#   check.sh asio_version        only async/asio_compat.hpp knows Asio's versions
#   check.sh asio_moved          async/asio_compat.hpp takes each name from where newer versions of Asio have it
#   check.sh asio_refusals       asio.sh refuses a folder without Asio, and an Asio that is too old or incomplete
#   check.sh flavor              only base/asio_flavor.hpp knows which Asio it is, and only base/detail/os/ which system
#   check.sh boost               the headers compile against Boost.Asio, with the blocks instantiated
#   check.sh mixed_flavors       units of the two modes do not link, with any linker that is installed
#   check.sh refusals COMPILER   what lacks C++20, coroutines, RTTI or exceptions is told so, and nothing else
#
# Exits 77 where the compiler is not installed.
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/common.sh"

check_moved() {
  local old new
  while read -r old new; do
    [ -f "$include/$new" ] || fail "moved.txt: $new does not exist"
    [ "$(cat "$include/$old")" = "#include \"$new\"" ] || fail "$old must be one line that includes $new"
    if grep -rnF "#include \"$old\"" "$include" "$include"/../{examples,tools}; then fail "include $new instead"; fi
  done < <(moved)
  echo "$(moved | wc -l) old paths forward"
}

count_headers() {
  local count
  count=$(headers | wc -l)
  [ "$count" -gt 0 ] || fail "no headers under $include"
  echo "$count"
}

# Without compiled.hpp: the build compiles each of its parts alone, and platform.sh compiles the whole.
check_alone() {
  use_compiler clang++ -std=c++20
  { headers | grep -vE '/detail/|/compiled[./]' && printf '%s\n' "$here"/uses/*.hpp; } |
    python3 "$here/alone.py" "$include" "${compile[@]}"
}

# The headers named by the patterns of pure.txt.
pure_headers() {
  local pattern matches
  while read -r pattern; do
    case $pattern in '' | '#'*) continue ;; esac
    matches=$(cd "$include" && compgen -G "$pattern") || fail "pure.txt: no header matches $pattern"
    echo "$matches"
  done <"$here/pure.txt"
}

check_pure() {
  use_compiler g++ -std=c++20
  local pure header dependencies asio count=0 bad=0
  pure=$(pure_headers)
  for header in $pure; do
    dependencies=$("${compile[@]}" -M -x c++ "$include/$header" 2>/dev/null) || fail "$header does not compile"
    if asio=$(grep -Eo -m 1 '[^ ]*/asio(\.hpp|/[^ ]*)' <<<"$dependencies"); then
      echo "$header includes Asio: ${asio%%$'\n'*}" >&2
      bad=1
    fi
    count=$((count + 1))
  done
  [ "$count" -gt 0 ] || fail "pure.txt names no header"
  [ "$bad" = 0 ] || exit 1
  echo "$count headers include no Asio"
}

check_floors() {
  local count
  count=$(count_headers)
  headers | (cd "$include" && xargs awk -f "$here/floors.awk" "$here/floors.txt") || fail "the floors do not hold"
  echo "$count headers keep to their floors"
}

check_asio_version() {
  local count bad=0 header
  count=$(count_headers)
  while read -r header; do
    [ "$header" != lockstep/async/asio_compat.hpp ] || continue
    if grep -Hn 'ASIO_VERSION\|asio/version\.hpp' "$include/$header"; then bad=1; fi
  done < <(headers)
  [ "$bad" = 0 ] || fail "only async/asio_compat.hpp may know Asio's versions"
  echo "$count headers leave Asio's versions to async/asio_compat.hpp"
}

check_flavor() {
  # std::thread throws the standard library's error in both modes.
  if (cd "$include" && headers | grep -v /asio_flavor.hpp | xargs grep -nE \
    'boost[:/]|BOOST|#include <asio|std::(error_code|system_error|make_error_code|(error|system|generic)_category)' |
    grep -vE '// of std::thread$|^lockstep/base/errors.hpp'); then
    fail "use the names of lockstep/base/asio_flavor.hpp"
  fi
  echo "$(count_headers) headers leave the choice of Asio to base/asio_flavor.hpp"
  check_systems
}

# A condition may name only the macros of lockstep, its dependencies, the compiler and the processor.
check_systems() {
  local search=(grep -rnP --include='*.?pp' --exclude-dir=os "$include" "$include/../components" "$include/../template")
  local known='defined|__has_include|LOCKSTEP_|(BOOST_)?ASIO_|HAS_|XXH_|RESTINIO_|NDEBUG|__cplusplus|__cpp_|__clang|__GNUC'
  known+='|_+GLIBCXX|__GXX_|_LIBCPP|__x86_64__'
  if "${search[@]}" -e "^#\s*(el)?if\w*\b[^\"/<]*\b(?!$known)[A-Za-z_]" ||
    "${search[@]}" -e '__linux__|__APPLE__|LOCKSTEP_DETAIL_LINUX|LOCKSTEP_PORTABLE|<linux/|<sys/(vfs|sendfile|epoll)' ||
    "${search[@]}" -e '::(fsync|fdatasync|fallocate|f?statv?fs)\('; then
    fail "what differs between systems belongs in lockstep/base/detail/os/"
  fi
  echo "only base/detail/os/ knows the system"
}

use_boost() { # COMPILER
  local boost
  boost=$("$here/../support/boost_headers.sh") || skip "cannot get Boost"
  use_compiler "$1" -std=c++20 -isystem "$boost"
}

check_boost() {
  use_boost clang++
  {
    printf '%s\n' '#define LOCKSTEP_SEPARATE_COMPILATION' '#include "lockstep/compiled.hpp"'
    include_everything
    printf '%s\n' '#ifdef ASIO_VERSION' '#error "standalone Asio is included"' '#endif'
  } | "${compile[@]}" -DLOCKSTEP_USE_BOOST_ASIO -fsyntax-only -x c++ - || fail "the headers do not compile with Boost"
  echo "the headers compile against Boost.Asio"
}

check_mixed_flavors() {
  use_boost g++
  local mode linker output
  cd "$scratch"
  for mode in D U; do
    "${compile[@]}" -${mode}LOCKSTEP_USE_BOOST_ASIO -c -x c++ "$include/lockstep/base/errors.hpp" -o $mode.o -w
    cp $mode.o $mode-too.o
  done
  "${compile[@]}" -c -x c++ - -o main.o <<<'int main() {}'
  for linker in bfd gold lld; do
    command -v ld.$linker >/dev/null || continue
    for mode in D U; do g++ -fuse-ld=$linker main.o $mode.o $mode-too.o || fail "$linker refuses units of one mode"; done
    if output=$(g++ -fuse-ld=$linker main.o D.o U.o 2>&1); then fail "$linker links units of both modes"; fi
    grep -m 1 lockstep_cannot_mix_boost_asio_with_standalone_asio <<<"$output" || fail "$linker says: $output"
  done
}

# Asio 1.33 without the rest of it: its version, the new place of what moved, and the old one gone.
check_asio_moved() {
  use_compiler g++ -std=c++20 -I "$scratch"
  mkdir -p "$scratch/asio/experimental"
  printf '#pragma once\n#define ASIO_VERSION 103300\n' >"$scratch/asio/version.hpp"
  printf '#pragma once\nnamespace asio { struct as_tuple; }\n' >"$scratch/asio/as_tuple.hpp"
  printf '#error "this header went with Asio 1.33"\n' >"$scratch/asio/experimental/as_tuple.hpp"
  printf '#include "lockstep/async/asio_compat.hpp"\nlockstep::as_tuple* found;\n' |
    "${compile[@]}" -fsyntax-only -x c++ - || fail "Asio 1.33 is not understood"
  echo "async/asio_compat.hpp fits Asio 1.33"
}

expect_asio_refusal() { # STATUS EXPECTED DIR
  local output status=0
  output=$(CXX=g++ "$here/asio.sh" "$3" 2>&1) || status=$?
  [[ $status == "$1" && $output == *"$2"* ]] || fail "asio.sh must exit $1 with '$2', but exits $status with: $output"
}

check_asio_refusals() {
  use_compiler g++
  local own="$scratch/an asio/include" system
  mkdir -p "$own"
  expect_asio_refusal 2 "no asio.hpp" "$scratch/an asio"

  system=$("${compile[@]}" -M -x c++ - <<<'#include <asio/version.hpp>' | grep -o '[^ ]*/asio/version\.hpp')
  cp -RL "${system%/version.hpp}" "${system%/version.hpp}.hpp" "$own"
  rm "$own/asio/co_spawn.hpp"
  expect_asio_refusal 1 "would take another Asio's: $(realpath "${system%/*}/co_spawn.hpp")" "$scratch/an asio"

  echo '#define ASIO_VERSION 101801' >"$own/asio/version.hpp"
  expect_asio_refusal 1 "Asio 1.18.1 is too old" "$own"
  echo "asio.sh refuses a missing, an incomplete and an old Asio"
}

# The first line that a user reads, and how many follow.
expect_refusal() {  # HEADER EXPECTED COMPILER [FLAG...]
  local header=$1 expected=$2 output
  shift 2
  if output=$(printf '#include "%s"\n' "$header" | "$@" -I "$include" -x c++ - 2>&1 >/dev/null); then
    fail "$header was accepted by $*"
  fi
  grep -m 1 'error: ' <<<"$output" | grep -qF -- "$expected" || {
    head -n 20 <<<"$output"
    fail "$header: the first error of $* is not: $expected"
  }
  [ "$(grep -c 'error: ' <<<"$output")" -le 2 ] || fail "$header: more errors follow: $(wc -l <<<"$output") lines"
}

check_refusals() {
  use_compiler "$1"
  local header count=0 stage=-fsyntax-only
  # After a fatal error g++ stops, but clang parses on. So only g++ shows that no code precedes the error.
  if is_clang "$1"; then stage=-E; fi
  for header in $(cd "$include" && echo lockstep.hpp lockstep/*.hpp); do
    [ "$header" != lockstep/version.hpp ] || continue # macros, for any standard
    expect_refusal "$header" "lockstep needs C++20: compile with -std=c++20" "$1" $stage -std=c++17 -DASIO_STANDALONE
    count=$((count + 1))
    [ "$header" != lockstep/mutant.hpp ] || continue # it has no Asio
    expect_refusal "$header" "lockstep needs RTTI" "$1" $stage -std=c++20 -fno-rtti
    expect_refusal "$header" "lockstep needs exceptions" "$1" $stage -std=c++20 -fno-exceptions
  done
  expect_refusal lockstep/log.hpp "lockstep needs RTTI" "${compile[@]}" $stage -std=c++20 -fno-rtti -DASIO_NO_TYPEID
  pure_headers | sed 's/.*/#include "&"/' | "${compile[@]}" -std=c++20 -fno-rtti -fsyntax-only -x c++ - ||
    fail "a pure header needs RTTI"
  printf '#include "lockstep/base/%s.hpp"\n' bytes endian errors ids |
    "${compile[@]}" -std=c++20 -fno-exceptions -fsyntax-only -x c++ - ||
    fail "a header that never throws needs exceptions"
  # Newer versions of Asio find out by themselves.
  if is_clang "$1" && ! printf '#include <asio/version.hpp>\n#if ASIO_VERSION < 102300\n#error old\n#endif\n' |
    "$1" -fsyntax-only -x c++ - 2>/dev/null; then
    expect_refusal lockstep.hpp "-DASIO_HAS_CO_AWAIT=1 -DASIO_HAS_STD_COROUTINE=1" "$1" -fsyntax-only -std=c++20 \
      -DASIO_STANDALONE
  fi
  echo "$count headers say in one line what $1 lacks"
}

case $#:${1:-} in
  2:refusals) check_refusals "$2" ;;
  1:alone | 1:pure | 1:floors | 1:moved | 1:asio_version | 1:asio_moved | 1:asio_refusals) "check_$1" ;;
  1:flavor | 1:boost | 1:mixed_flavors) "check_$1" ;;
  *) fail "usage: see the top of $0" ;;
esac
