#!/usr/bin/env bash
# Checks of the public headers; each prints what is wrong and exits 1.
#
#   check.sh alone COMPILER      every public header compiles alone, twice included, without a warning
#   check.sh two_units COMPILER  two translation units that include everything link (but what is for one)
#   check.sh pure                the headers of pure.txt include no Asio
#   check.sh floors              a header includes nothing from a floor above its own (floors.txt)
#   check.sh moved               each old path of moved.txt forwards to the new one
#   check.sh old_names           names that released headers offered still come with the same include
#   check.sh asio_version        only async/asio_compat.hpp knows Asio's versions
#   check.sh asio_moved          async/asio_compat.hpp takes each name from where newer versions of Asio have it
#   check.sh refusals COMPILER   what lacks C++20 or coroutines is told so, and nothing else
#   check.sh names               public names can be used beside POSIX's and after `using namespace lockstep`
#
# Exits 77 where the compiler is not installed.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
include=$(cd "$here/../../include" && pwd)
jobs=${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}
flags=(-std=c++20 -Wall -Wextra -Wpedantic -Wconversion -Wshadow -Werror -I "$include"
  -DASIO_STANDALONE -DASIO_HAS_CO_AWAIT=1 -DASIO_HAS_STD_COROUTINE=1 -pthread)

fail() {
  echo "$*" >&2
  exit 1
}

need_compiler() {
  command -v "$1" >/dev/null || {
    echo "skipped: $1 is not installed"
    exit 77
  }
}

moved() { grep -v '^#' "$here/moved.txt"; }

# The headers that do more than forward, one a line, relative to include/.
headers() {
  (cd "$include" && find . -name '*.hpp' -type f | sed 's|^\./||' | LC_ALL=C sort) | grep -vxFf <(moved | cut -d ' ' -f 1)
}

check_moved() {
  local old new
  while read -r old new; do
    [ -f "$include/$new" ] || fail "moved.txt: $new does not exist"
    [ "$(cat "$include/$old")" = "#include \"$new\"" ] || fail "$old must be one line that includes $new"
    if grep -rnF "#include \"$old\"" "$include" "$include/../examples"; then fail "include $new instead"; fi
  done < <(moved)
  echo "$(moved | wc -l) old paths forward"
}

check_old_names() {
  need_compiler g++
  local header state
  while read -r header state; do
    printf '%s\n' "#include <lockstep/$header>" 'using namespace lockstep;' \
      "static_assert(raft::stored_hard_state<$state>::magic != raft::stored_hard_state<raft::hard_state>::magic);" \
      'void use(raft::hard_state_file&, raft::node_identity&, raft::majority&) { (void)log_files::join("a", "b"); }' |
      g++ "${flags[@]}" -fsyntax-only -x c++ - || fail "$header no longer offers a released name"
  done <<<'election/elector.hpp election::stored_state
sequencer/sequencer.hpp sequencer::hard_state'
  echo "released names come with the same includes"
}

count_headers() {
  local count
  count=$(headers | wc -l)
  [ "$count" -gt 0 ] || fail "no headers under $include"
  echo "$count"
}

# Most of the time goes into these. A header that includes one of them gets it precompiled, and so nothing that it lacks.
shared_headers=(lockstep/env/real.hpp lockstep/async/asio_compat.hpp)

compile_alone() {  # COMPILER HEADER
  local first=() included shared
  included=$("$1" "${flags[@]}" -MM -x c++ - <<<"#include \"$2\"")
  for shared in "${shared_headers[@]}"; do
    [[ $included == *"$shared"* ]] || continue
    first=(-include "$precompiled/${shared##*/}")
    break
  done
  printf '#include "%s"\n#include "%s"\n' "$2" "$2" | "$1" "${flags[@]}" "${first[@]}" -fsyntax-only -x c++ - || {
    echo "$1: $2 does not compile alone" >&2
    return 1
  }
}

check_alone() {
  need_compiler "$1"
  local count shared
  precompiled=$(mktemp -d)
  export precompiled
  trap 'rm -rf "$precompiled"' EXIT
  for shared in "${shared_headers[@]}"; do
    echo "#include \"$shared\"" >"$precompiled/${shared##*/}"
    "$1" "${flags[@]}" -x c++-header "$precompiled/${shared##*/}" || fail "$shared does not compile alone"
  done
  count=$(headers | grep -vcE '/(detail|compiled)/')
  headers | grep -vE '/(detail|compiled)/' | xargs -P "$jobs" -I{} "$BASH" "$here/check.sh" compile_alone "$1" {} ||
    fail "failed with $1"
  echo "$count headers compile alone with $1"
}

check_two_units() {
  need_compiler "$1"
  scratch=$(mktemp -d)
  trap 'rm -rf "$scratch"' EXIT
  local for_one_unit='lockstep/(.*compiled.*|sim/guard|sim/detail/extern_blocks)\.hpp'
  headers | grep -vxE "$for_one_unit" | sed 's/.*/#include "&"/' >"$scratch/everything.hpp"
  echo '#include "lockstep/sim/guard.hpp"' >"$scratch/once.hpp"
  printf '#include "everything.hpp"\nint other() { return 0; }\n' >"$scratch/other.cpp"
  printf '#include "once.hpp"\n#include "everything.hpp"\nint other();\nint main() { return other(); }\n' \
    >"$scratch/main.cpp"
  printf '%s\n' main other |
    xargs -P "$jobs" -I{} "$1" "${flags[@]}" -c "$scratch/{}.cpp" -o "$scratch/{}.o" || fail "a unit does not compile"
  "$1" "$scratch/main.o" "$scratch/other.o" -pthread -lssl -lcrypto -o "$scratch/program" || fail "two units do not link"
  "$scratch/program" || fail "the program of two units does not run"
  echo "two units that include every header link with $1"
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
  need_compiler g++
  local pure header dependencies asio count=0 bad=0
  pure=$(pure_headers)
  for header in $pure; do
    dependencies=$(g++ "${flags[@]}" -M -x c++ "$include/$header" 2>/dev/null) || fail "$header does not compile"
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

# Asio 1.33 without the rest of it: its version, the new place of what moved, and the old one gone.
check_asio_moved() {
  scratch=$(mktemp -d)
  trap 'rm -rf "$scratch"' EXIT
  mkdir -p "$scratch/asio/experimental"
  printf '#pragma once\n#define ASIO_VERSION 103300\n' >"$scratch/asio/version.hpp"
  printf '#pragma once\nnamespace asio { struct as_tuple; }\n' >"$scratch/asio/as_tuple.hpp"
  printf '#error "this header went with Asio 1.33"\n' >"$scratch/asio/experimental/as_tuple.hpp"
  printf '#include "lockstep/async/asio_compat.hpp"\nlockstep::as_tuple* found;\n' |
    g++ -I "$scratch" "${flags[@]}" -fsyntax-only -x c++ - || fail "Asio 1.33 is not understood"
  echo "async/asio_compat.hpp fits Asio 1.33"
}

# The first line that a user reads, and how many follow.
expect_refusal() {  # HEADER EXPECTED COMPILER [FLAG...]
  local header=$1 expected=$2 output
  shift 2
  if output=$(printf '#include "%s"\n' "$header" | "$@" -I "$include" -fsyntax-only -x c++ - 2>&1); then
    fail "$header was accepted by $*"
  fi
  grep -m 1 'error: ' <<<"$output" | grep -qF -- "$expected" || {
    head -n 20 <<<"$output"
    fail "$header: the first error of $* is not: $expected"
  }
  [ "$(grep -c 'error: ' <<<"$output")" -le 2 ] || fail "$header: more errors follow: $(wc -l <<<"$output") lines"
}

check_refusals() {
  need_compiler "$1"
  local header count=0
  for header in $(cd "$include" && echo lockstep.hpp lockstep/*.hpp); do
    [ "$header" != lockstep/version.hpp ] || continue # macros, for any standard
    expect_refusal "$header" "lockstep needs C++20: compile with -std=c++20" "$1" -std=c++17 -DASIO_STANDALONE
    count=$((count + 1))
  done
  # Newer versions of Asio find out by themselves.
  if [[ $1 == clang* ]] && ! printf '#include <asio/version.hpp>\n#if ASIO_VERSION < 102300\n#error old\n#endif\n' |
    "$1" -fsyntax-only -x c++ - 2>/dev/null; then
    expect_refusal lockstep.hpp "-DASIO_HAS_CO_AWAIT=1 -DASIO_HAS_STD_COROUTINE=1" "$1" -std=c++20 -DASIO_STANDALONE
  fi
  echo "$count headers say in one line what $1 lacks"
}

check_names() {
  need_compiler g++
  printf '%s\n' '#include <lockstep.hpp>' '#include <unistd.h>' 'using namespace lockstep;' \
    'void use(uplink&, server&, channel&, const address&, const position&, cursor&);' \
    'static_assert(std::is_same_v<lockstep::link, uplink>);' |
    g++ "${flags[@]}" -fsyntax-only -x c++ - || fail "a public name cannot be used"
  echo "public names can be used beside POSIX's"
}

case $#:${1:-} in
  2:alone | 2:two_units | 2:refusals) "check_$1" "$2" ;;
  1:pure | 1:floors | 1:moved | 1:old_names | 1:asio_version | 1:asio_moved | 1:names) "check_$1" ;;
  3:compile_alone) compile_alone "$2" "$3" ;;
  *) fail "usage: $0 alone|two_units|refusals COMPILER, or $0 pure|floors|moved|old_names|asio_version|asio_moved|names" ;;
esac
