#!/usr/bin/env bash
# Writes what a release's prkdb stores: write_prkdb.sh BIN ARCHIVE
# The archive has a leader, its follower and a cluster: snapshots and logs, with histories and compressed records. The
# follower and one member use RocksDB. prkdb-1.tar.xz has only the leader.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
archive=$(realpath "$2")
directory=$(mktemp -d)
pids=()
on_exit() {
  [ ${#pids[@]} = 0 ] || kill "${pids[@]}" 2>/dev/null || true
  rm -rf "$directory"
}
trap on_exit EXIT
cd "$directory"

start() { # NAME ROLE FLAG...
  prkdb "${@:2}" --id "$1" --listen "unix:$1.socket" --data-dir "$1" --retain 16k --collection order=field_by_field &
  pids+=($!)
  until prkdb state --addr "unix:$1.socket" >/dev/null; do kill -0 $!; done
}
write() { # ADDRESSES NAME...: until these nodes have all records
  local key token name
  for key in {0..59}; do
    prkdb put order "$key" "{\"padding\": \"$(printf '%*s' $((100 * key)) '' | tr ' ' x)\"}" --addr "$1" >/dev/null
  done
  token=$(prkdb del order 0 --addr "$1")
  for name in "${@:2}"; do prkdb get order 1 --after "$token" --addr "unix:$name.socket" >/dev/null; done
}

start lead leader
start copy follower --leader unix:lead.socket --storage rocksdb --mode push
write unix:lead.socket copy

peers=node-1=unix:node-1.socket,node-2=unix:node-2.socket,node-3=unix:node-3.socket
start node-1 member --peer $peers --storage rocksdb
start node-2 member --peer $peers
start node-3 member --peer $peers
write unix:node-1.socket,unix:node-2.socket,unix:node-3.socket node-1 node-2 node-3

kill "${pids[@]}"
wait "${pids[@]}"
pids=()
tar --sparse --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 -cJf "$archive" lead copy node-1 node-2 node-3
