#!/bin/sh
# Three nodes book each payment once although all of them are killed, book a late one by themselves, refuse an
# overdraft, share their databases with other connections, and stop a node whose database was edited. Then the simulated
# test runs.
# Usage: check.sh LEDGER SIMULATED_LEDGER
set -eu
ledger=$1
scratch=$(mktemp -d)
trap 'kill $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

fail() {
  echo "$*" >&2
  tail ./*.errors >&2
  exit 1
}
begin() { # ID
  rm -f "$1.socket"
  timeout 300 "$ledger" "$1" 2>"$1.errors" &
  echo $! >"$1.pid"
}
end() { # ID
  pkill -9 -P "$(cat "$1.pid")"
  wait "$(cat "$1.pid")" 2>/dev/null || true # it holds its directory until then
}
expect() { # BALANCE ARGUMENT...
  wanted=$1
  shift
  got=$(timeout 60 "$ledger" "$@" 2>&1) || true
  [ "$got" = "$wanted" ] || fail "ledger $*: expected '$wanted', got '$got'"
}
sql() { # ID STATEMENT
  python3 -c 'import sqlite3, sys
for row in sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None).execute(sys.argv[2]): print(*row)' \
    "ledger-$1.db" "$2"
}
eventually() { # COMMAND...
  for _ in $(seq 600); do
    if "$@"; then return 0; fi
    sleep 0.1
  done
  fail "never true: $*"
}
has_balance() { [ "$(timeout 60 "$ledger" "$1" 0)" = "$2" ]; }
has_stored() { [ "$(sql "$1" "select sum(amount) from entries where who = '$2'")" = "$3" ]; }

for id in 1 2; do begin $id; done
expect "ledger: no funds" ann -1
begin 3
expect 500 ann 500
eventually has_stored 3 ann 500
for id in 1 2 3; do end $id; done
for id in 1 2 3; do begin $id; done
expect 1000 ann 500
expect "ledger: no funds" ann -1001
expect 0 bob 7 3600
timeout 60 "$ledger" bob 5 1 >/dev/null
eventually has_balance bob 5
expect 5 bob -3 3600
expect "ledger: no funds" bob -3 1
expect "ledger: no funds" bob -3
expect 3 bob -2
grep -q 'leads in term' 1.errors || fail "node 1 reports no election"

paid=0
for statement in analyze vacuum 'create index by_amount on entries(amount)' 'pragma wal_checkpoint(truncate)'; do
  for id in 1 2 3; do sql $id "$statement" >/dev/null; done
  paid=$((paid + 1))
  expect $paid cat 1
done
timeout 300 python3 -c 'import signal, sqlite3
other = sqlite3.connect("ledger-1.db", timeout=60)
other.execute("begin immediate")
print("locked", flush=True)
signal.pause()' >locked &
echo $! >other.pid
eventually test -s locked
expect 5 cat 1
eventually grep -q 'waiting for another connection' 1.errors
end other
for id in 1 2 3; do eventually has_stored $id cat 5; done

end 3
sql 3 'insert into entries values(1, 1, 0)'
begin 3
if wait "$(cat 3.pid)"; then fail "node 3 has ended without an error"; fi
grep -q 'divergence: the state after record' 3.errors || fail "node 3 does not name its divergence"
expect 1000 ann 0

"$2"
