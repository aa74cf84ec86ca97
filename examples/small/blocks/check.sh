#!/bin/sh
# Each example goes on when a member is killed, and its other members stop cleanly.
# Usage: check.sh BLOCKS, with this folder's other programs beside it
set -eu
blocks=$1
bin=$(dirname "$blocks")
scratch=$(mktemp -d)
members=
reader=
trap 'kill -9 $members $reader 2>/dev/null || true; rm -rf "$scratch"' EXIT

begin() { # COMMAND...
  folder=$(mktemp -d -p "$scratch")
  cd "$folder"
  : >out
  for id in 3 2 1; do
    "$@" $id >>out &
    members="$members$! "
  done
}
kill_highest() {
  kill -9 "${members%% *}"
  members=${members#* }
}
kill_lowest() {
  members=${members% }
  kill -9 "${members##* }"
  members="${members% *} "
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
prints() { # TEXT COMMAND...
  expected=$1
  shift
  [ "$("$@")" = "$expected" ]
}
turns() { grep -c '^invoice 1 ' out; }
has_turns() { [ "$(turns)" -ge "$1" ]; }

cd "$scratch"
"$bin/frames" serve &
members="$! "
eventually prints "$(printf '0: olleh\n1: dlrow')" "$bin/frames" hello world
prints "0: " "$bin/frames" ""
end

begin "$bin/guests" serve
prints "guests: 1" "$bin/guests" sign 2 ann
eventually prints "ann has signed" "$bin/guests" find 3 ann # docs/shipping.md repeats only this command
kill_lowest
prints "promoted without loss" "$bin/guests" promote 2
prints "guests: 2" "$bin/guests" sign 3 bob
end

begin "$bin/invoices"
eventually has_turns 1
kill_highest
eventually has_turns $(($(turns) + 2))
end
grep '^invoice 1 ' out | cut -d ' ' -f 5 | sort -c -n -u

begin "$blocks" exchange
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

begin "$blocks" museum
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
