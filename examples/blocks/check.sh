#!/bin/sh
# Each example goes on when a member is killed, and its other members stop cleanly.
# Usage: check.sh BLOCKS
set -eu
blocks=$1
scratch=$(mktemp -d)
members=
reader=
trap 'kill -9 $members $reader 2>/dev/null || true; rm -rf "$scratch"' EXIT

begin() { # EXAMPLE
  mkdir "$scratch/$1"
  cd "$scratch/$1"
  : >out
  for id in 3 2 1; do
    "$blocks" "$1" $id >>out &
    members="$members$! "
  done
}
kill_highest() {
  kill -9 "${members%% *}"
  members=${members#* }
}
end() {
  for pid in $members; do
    kill "$pid"
    wait "$pid"
  done
  members=
}
eventually() { # COMMAND...
  for _ in $(seq 600); do
    if "$@"; then return 0; fi
    sleep 0.1
  done
  echo "never true: $*" >&2
  exit 1
}
turns() { grep -c '^invoice 1 ' out; }
has_turns() { [ "$(turns)" -ge "$1" ]; }

begin job
eventually has_turns 1
kill_highest
eventually has_turns $(($(turns) + 2))
end
grep '^invoice 1 ' out | cut -d ' ' -f 5 | sort -c -n -u

begin exchange
"$blocks" orders 1 >feed &
reader=$!
[ "$("$blocks" order buy)" = "order 1" ]
kill_highest
[ "$("$blocks" order sell)" = "order 2" ]
eventually grep -q sell feed
printf '1: buy\n2: sell\n' | cmp - feed
kill "$reader"
wait "$reader"
reader=
end

begin museum
eventually "$blocks" visit >before
for id in 1 2; do eventually grep -rq visit museum-$id; done # a new member counts once it has caught up
kill_highest
eventually "$blocks" visit >after
[ "$(cut -d ' ' -f 2 after)" -gt "$(cut -d ' ' -f 2 before)" ]
end

# A crash before the sync: no watermark, and only the debit of the second transfer. A record has 40 bytes.
cd "$scratch"
[ "$("$blocks" transfer ann bob)" = "records 1 and 2" ]
[ "$("$blocks" transfer bob eve)" = "records 3 and 4" ]
rm ledger/watermark
truncate -s $((4096 + 3 * 40)) ledger/*.seg
[ "$("$blocks" transfer bob eve)" = "records 3 and 4" ]
