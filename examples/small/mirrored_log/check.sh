#!/bin/sh
# The copy has each line once and in order, although both processes are killed again and again.
# Usage: check.sh MIRRORED_LOG LOCKSTEP_LOG
set -eu
mirror=$1
tool=$2
scratch=$(mktemp -d)
trap 'kill -9 $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

begin() { # original|copy
  "$mirror" "$1" >>"$1.out" 2>>errors &
  echo $! >"$1.pid"
}
end() { # original|copy
  kill -9 "$(cat "$1.pid")"
  wait "$(cat "$1.pid")" 2>/dev/null || true # it holds its directory until then
}
lines() { wc -l <copy.out; }

: >copy.out
begin original
begin copy
for round in 1 2 3 4; do
  before=$(lines)
  tries=0
  until [ "$(lines)" -gt $((before + 10)) ]; do
    tries=$((tries + 1))
    [ "$tries" -lt 300 ] || {
      echo "the copy gets nothing more in round $round" >&2
      cat errors >&2
      exit 1
    }
    sleep 0.1
  done
  if [ $((round % 2)) = 0 ]; then which=copy; else which=original; fi
  end $which
  begin $which
done
end original
end copy
"$tool" diff original copy >compared || true
grep -Eq 'prefix|equal' compared || {
  cat compared >&2
  exit 1
}
