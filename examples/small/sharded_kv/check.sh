#!/bin/sh
# Three machines with 40 shards keep every key while one is killed, and then all of them; they restart with other
# numbers of threads. Another number of shards is refused, and a signal stops a machine cleanly.
# Usage: check.sh SHARDED_KV
set -eu
program=$1
scratch=$(mktemp -d)
trap 'kill -9 $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

machines=1=unix:1.socket,2=unix:2.socket,3=unix:3.socket
kv() { "$program" --endpoints unix:1.socket,unix:2.socket,unix:3.socket --timeout 60s "$@"; }
fail() {
  echo "$1" >&2
  cat errors >&2
  exit 1
}
begin() { # ID THREADS
  "$program" --machines $machines node --id "$1" --shards 40 --threads "$2" >"$1.out" 2>>errors &
  echo $! >"$1.pid"
}
end() { # ID SIGNAL: has the machine's exit code
  pid=$(cat "$1.pid")
  rm "$1.pid"
  kill "-$2" "$pid"
  wait "$pid" 2>/dev/null
}
until_healthy() {
  for _ in $(seq 300); do
    if kv status >health; then return 0; fi
    sleep 0.2
  done
  fail "not healthy: $(cat health)"
}
put_all() { # VALUE
  for key in $(seq 60); do kv put "key$key" "$1$key" >/dev/null; done
}
expect_all() { # VALUE
  for key in $(seq 60); do [ "$(kv get "key$key")" = "$1$key" ] || fail "key$key is not $1$key"; done
}

for id in 1 2 3; do begin $id $id; done
until_healthy
grep -q '^ready: listen=' 1.out || fail "no ready line"
put_all first
shuffled() { "$program" --endpoints unix:3.socket,unix:1.socket,unix:2.socket --timeout 60s "$@"; }
for key in $(seq 10); do [ "$(shuffled get "key$key")" = "first$key" ] || fail "the endpoints' order matters"; done
shuffled status | grep -q '^3 at unix:3.socket: leads' || fail "status does not show the machines' own ids"
end 1 KILL || true
{ "$program" --endpoints unix:3.socket,unix:1.socket,unix:2.socket --timeout 3s status || true; } |
  grep '^? at unix:1.socket: ' >/dev/null || fail "status gives a dead machine another one's id"
expect_all first
put_all second
begin 1 2
until_healthy
for id in 1 2 3; do end $id KILL || true; done
for id in 1 2 3; do begin $id 2; done
expect_all second

kv del key1 >/dev/null
code=0
kv get key1 2>/dev/null || code=$?
[ $code = 1 ] || fail "get of a deleted key exits with $code"
head -c 2000000 /dev/urandom >large
kv put large --file large >/dev/null
kv get large --file - | cmp - large
kv bench --clients 16 --duration 300ms --keys 100 -o json | grep -q '"put"'

end 1 TERM || fail "a signal did not stop the machine cleanly"
if "$program" --machines $machines node --id 1 --shards 41 2>refused; then fail "41 shards were accepted"; fi
grep -q 'in 40 shards' refused || fail "$(cat refused)"
