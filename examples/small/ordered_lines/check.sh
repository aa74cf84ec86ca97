#!/bin/sh
# Three processes send lines and continue when one is killed. After its restart it prints the same lines.
# Usage: check.sh ORDERED_LINES
set -eu
program=$1
scratch=$(mktemp -d)
trap 'kill -9 $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

begin() { # ID OUTPUT
  "$program" "$1" >"$2" 2>>errors &
  echo $! >"$1.pid"
}
# Waits, for a minute at most, until that many lines are there.
wait_for() { # NUMBER OUTPUT [PATTERN]
  tries=0
  until [ -e "$2" ] && [ "$(grep -c "${3:-}" "$2")" -ge "$1" ]; do
    tries=$((tries + 1))
    if [ "$tries" -gt 600 ]; then
      echo "$2 does not get $1 lines ${3:-}" >&2
      cat errors >&2
      exit 1
    fi
    sleep 0.1
  done
}

for id in 1 2 3; do begin $id $id.out; done
for id in 1 2 3; do wait_for 10 $id.out; done
for id in 1 2 3; do wait_for 1 1.out "of process $id\$"; done # one may have started late
kill -9 "$(cat 3.pid)" # the highest, which leads most often
wait "$(cat 3.pid)" || true # it holds its directory until then
ordered=$(($(wc -l <1.out) + 10))
for id in 1 2; do wait_for $ordered $id.out; done
begin 3 again.out
wait_for $ordered again.out

for each in 1 2 3 again; do head -n 10 $each.out >$each.first; done
for each in 1 2 again; do head -n $ordered $each.out >$each.all; done
cmp 1.first 3.first
cmp 1.all 2.all
cmp 1.all again.all
seq $ordered >numbers # no gap
cut -d : -f 1 1.all | cmp - numbers
for id in 1 2 3; do # each node's lines are delivered
  grep -q "of process $id\$" 1.all
done
twice=$(cut -d : -f 2 1.all | sort | uniq -d)
if [ -n "$twice" ]; then
  echo "ordered twice: $twice" >&2
  exit 1
fi
