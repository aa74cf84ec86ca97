#!/bin/sh
# Three nodes book each payment once although all of them are killed, book a late one by themselves, refuse an
# overdraft, and stop a node whose database was edited. Then the simulated test runs.
# Usage: check.sh LEDGER SIMULATED_LEDGER
set -eu
ledger=$1
scratch=$(mktemp -d)
trap 'kill -9 $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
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
await() { # BALANCE WHO
  for _ in $(seq 300); do
    [ "$(timeout 60 "$ledger" "$2" 0)" != "$1" ] || return 0
    sleep 0.1
  done
  fail "$2 never has $1"
}

for id in 1 2 3; do begin $id; done
expect 500 ann 500
for id in 1 2 3; do end $id; done
for id in 1 2 3; do begin $id; done
expect 1000 ann 500
expect "ledger: no funds" ann -1001
expect 0 bob 7 3600
timeout 60 "$ledger" bob 5 1 >/dev/null
await 5 bob
grep -q 'leads in term' 1.errors || fail "node 1 reports no election"

end 3
python3 -c 'import sqlite3; sqlite3.connect("ledger-3.db", isolation_level=None).execute("insert into entries values(1, 1, 0)")'
begin 3
if wait "$(cat 3.pid)"; then fail "node 3 has ended without an error"; fi
grep -q 'divergence: the state after record' 3.errors || fail "node 3 does not name its divergence"
expect 1000 ann 0

"$2"
