#!/bin/sh
# Every mutant has a hook, no production code has one, and hook.cmake rejects an edit that does not fit.
set -eu
cd "$(dirname "$0")/../.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
fail() {
  echo "$*" >&2
  exit 1
}

if grep -rn 'mutated(' include examples tools --include='*pp' --exclude=mutant.hpp; then fail "move these hooks to tests/mutants"; fi
grep -ho 'mutant::[a-z_0-9]*' tests/mutants/*.mutants | sed 's/.*:://' | sort -u >"$scratch/hooked"
sed -n 's/^ *[A-Z_]*(\([a-z_0-9]*\),.*/\1/p' include/lockstep/mutant/detail/*.hpp | sort >"$scratch/named"
diff "$scratch/named" "$scratch/hooked" || fail "the named mutants (<) and the hooked mutants (>) differ"

printf '  a[0];\n  twice;\n  b;\n  twice;\n' >"$scratch/rule.hpp"
hook() {
  printf '%s\n' "$@" >"$scratch/one.mutants"
  cmake -DOUTPUT="$scratch/out" -DCATALOGUE="$scratch" -DSOURCE="$scratch" -P tests/mutants/hook.cmake 2>"$scratch/error"
}
rejects() { # MESSAGE LINE...
  message=$1
  shift
  if hook "$@"; then fail "accepted: $*"; fi
  tr -s '\n ' ' ' <"$scratch/error" | grep -q "$message" || fail "not \"$message\": $(cat "$scratch/error")"
}
hook '@ rule.hpp' '  a[0];' '- twice;' '+ bug;'
[ "$(sed '1,/^#line 1 /d' "$scratch/out/rule.hpp" | tr -d ' \n')" = 'a[0];bug;#line3b;twice;' ] || fail "a wrong copy"
rejects 'not found' '@ rule.hpp' '- c;' '+ bug;'
rejects 'more than once' '@ rule.hpp' '- twice;' '+ bug;'
rejects 'the same lines' '@ rule.hpp' '- b;' '+ bug;' '' '@ rule.hpp' '- b;' '+ other;'
rejects 'expected' 'rule.hpp' '- b;'
