#!/bin/sh
# Three nodes book each payment once although all of them are killed, book a late one by themselves, refuse an
# overdraft, share their databases with other connections, and stop a node whose database was edited. Then the simulated
# test runs.
# Usage: check.sh LEDGER SIMULATED_LEDGER
set -eu
# shellcheck source=examples/small/ledger/nodes.sh
. "$(dirname "$0")/nodes.sh"

lock() { # ID; until `end other`
  rm -f locked
  timeout 300 python3 -c 'import signal, sqlite3, sys
other = sqlite3.connect(sys.argv[1], timeout=60)
other.execute("begin immediate")
print("locked", flush=True)
signal.pause()' "ledger-$1.db" >locked &
  echo $! >other.pid
  eventually test -s locked
}

lock 2
for id in 1 2; do begin $id; done
eventually grep -q 'waiting for another connection' 2.errors
end other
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
lock 1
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
