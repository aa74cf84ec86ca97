#!/bin/sh
# Three nodes keep a lock while each of them is killed, and then all of them at once; it is free when its lease is over.
# Under the simulator no seed fails, and the first draft does, as docs/service.md shows it.
# Usage: check.sh LOCK_SERVICE SIMULATED_LOCKS SOURCE_DIR
set -eu
service=$1
simulated=$2
sources=$3
scratch=$(mktemp -d)
trap 'kill -9 $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

begin() { # ID
  "$service" "$1" 2>>errors &
  echo $! >"$1.pid"
}
end() { # ID
  kill -9 "$(cat "$1.pid")"
  wait "$(cat "$1.pid")" 2>/dev/null || true # it holds its directory until then
}
lease_seconds=10 # as in lock_service.cpp
token=0
acquired=0 # no later than the beginning of the last lease
ask() {
  asked=$(date +%s)
  got=$(timeout 60 "$service") || got="exit code $?"
}
expect() { # TEXT
  if [ "$got" != "$1" ]; then
    echo "expected '$1', got '$got'" >&2
    cat errors >&2
    exit 1
  fi
}
expect_mine() {
  token=$((token + 1))
  acquired=$asked
  expect "mine, token $token"
}
# On a slow machine the lease may expire during the failovers. The lock is then rightly granted, and is asked for again.
expect_taken() {
  ask
  while [ "${got%%,*}" = mine ] && [ $(($(date +%s) - acquired)) -ge $lease_seconds ]; do
    expect_mine
    ask
  done
  expect "taken, token $token"
}

for id in 1 2 3; do begin $id; done
ask
expect_mine
for id in 1 2 3; do
  end $id
  expect_taken
  begin $id
done
for id in 1 2 3; do end $id; done
for id in 1 2 3; do begin $id; done
until timeout 60 "$service" >answer && grep -q mine answer; do sleep 0.2; done
if [ "$(cat answer)" != "mine, token $((token + 1))" ]; then
  echo "the lock was forgotten: $(cat answer)" >&2
  exit 1
fi

for line in 'locks 1: node [1-3] leads in term' 'locks 2: no connection to node'; do
  grep -q "$line" errors || {
    echo "no member has printed: $line" >&2
    exit 1
  }
done

# A signal shuts a node down cleanly.
kill "$(cat 1.pid)"
wait "$(cat 1.pid)"

"$simulated" >simulated.out || {
  cat simulated.out >&2
  exit 1
}
if "$simulated" draft >draft.out; then
  echo "the simulator finds nothing wrong with the draft" >&2
  exit 1
fi
awk '/^\$ simulated_locks draft$/ { shown = 1; next } /^```$/ { shown = 0 } shown' "$sources/docs/service.md" >shown
diff -u shown draft.out || {
  echo "docs/service.md does not show what simulated_locks draft prints" >&2
  exit 1
}
cmp "$sources/docs/images/locks.svg" locks.svg || {
  echo "docs/images/locks.svg is not the picture that simulated_locks draft draws" >&2
  exit 1
}
