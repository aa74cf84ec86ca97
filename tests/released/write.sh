#!/usr/bin/env bash
# Writes what a release stores, for the test that every later version opens it whole (tests/e2e/released.cpp):
#
#   git worktree add --detach /tmp/release COMMIT && (cd /tmp/release && cmake --preset release &&
#     cmake --build --preset release --target lockstep_examples sample_service)
#   tests/released/write.sh /tmp/release/build/release/bin tests/released/COMMIT
#
# One archive a kind of data. The nodes of the chat and of Raft keep their addresses in what they store: 127.77.0.N.
# A third argument names the release's sources, if they are not three folders above its programs.
set -euo pipefail
here=$(realpath "$(dirname "$0")")
bin=$(realpath "$1")
sources=$(realpath "${3:-$bin/../../..}")
mkdir -p "$2"
to=$(realpath "$2")
work=$(mktemp -d)
pids=()
on_exit() {
  [ ${#pids[@]} = 0 ] || kill "${pids[@]}" 2>/dev/null || true
  rm -rf "$work"
}
trap on_exit EXIT
cd "$work"

start() { # OUTPUT COMMAND...: until its `ready:` line
  local output=$1
  shift
  "$@" >"$output" 2>"$output.err" &
  pids+=($!)
  until grep -qs '^ready:' "$output"; do
    kill -0 $! || {
      cat "$output.err" >&2
      exit 1
    }
    sleep 0.05
  done
}
stop() { # all that run
  kill -INT "${pids[@]}"
  wait "${pids[@]}"
  pids=()
}
pack() { # NAME FILE...: sparse, since logs are reserved in advance
  local name=$1
  shift
  tar --create --sparse --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 "$@" | xz -9 >"$to/$name.tar.xz"
}

# A log by itself.
"$bin/quickstart" >quickstart.out
"$bin/quickstart" >quickstart.out
pack log quickstart.log

# CityHall: a snapshot and a log that begins behind the first record, and a replica that began with the snapshot.
options=(--snapshot-every 50 --retain-bytes 1 --log-segment-bytes 1)
start leader.out "$bin/cityhall" leader --host 127.77.0.1 --port 7878 --replication-port 7879 --data-dir leader "${options[@]}"
client() { "$bin/cityhall" client --addr 127.77.0.1:7878 "$@" >/dev/null; }
for i in $(seq 120); do client put "key$i" "value $i"; done
client put key1 'changed'
client del key2
client put 'ключ' $'two\nlines'
start replica.out "$bin/cityhall" replica --leader 127.77.0.1:7879 --host 127.77.0.2 --port 7880 --data-dir replica "${options[@]}"
until "$bin/cityhall" client --addr 127.77.0.2:7880 get 'ключ' >/dev/null 2>&1; do sleep 0.1; done
stop
pack cityhall leader replica

# Raft: term and vote, a snapshot, sessions in it, records behind it, and a configuration with a learner that left.
peers=1=127.77.0.1:7101,2=127.77.0.2:7101,3=127.77.0.3:7101
endpoints=127.77.0.1:7101,127.77.0.2:7101,127.77.0.3:7101
for i in 1 2 3; do
  start "raft$i.out" "$bin/raft_node" --id $i --listen "127.77.0.$i:7101" --peer $peers --data-dir "raft$i" --no-shell \
    --snapshot-bytes 4096 --keep-log-bytes 1 --log-segment-bytes 64k
done
ctl() { "$bin/raft_ctl" --endpoints $endpoints "$@" >/dev/null; }
for i in $(seq 120); do ctl put "key$i" "value $i of some length, so that snapshots are taken"; done
ctl put key1 'changed'
ctl del key2
ctl add 4 127.77.0.4:7101
ctl remove 4
ctl put last 'behind the snapshot'
for i in 1 2 3; do
  until "$bin/raft_ctl" --endpoints "127.77.0.$i:7101" get --stale last 2>/dev/null | grep -q behind; do sleep 0.1; done
done
stop
pack raft raft1 raft2 raft3

# The chat, in each of its three modes.
for mode in default quorum raft; do
  case $mode in
    default) flags=() ;;
    quorum) flags=(--majority-gate --quorum-acks) ;;
    raft) flags=(--election raft) ;;
  esac
  mkdir "chat-$mode"
  for i in 1 2 3; do
    printf 'node_id: %s\nhost: 127.77.0.%s\nport: 5001\nlog_dir: chat-%s\nleader_timeout_ms: 1500\nheartbeat_interval_ms: 300\n' \
      $i $i $mode >"chat-$mode/node$i.yml"
    printf 'seed_nodes: {1: "127.77.0.1:5001", 2: "127.77.0.2:5001", 3: "127.77.0.3:5001"}\n' >>"chat-$mode/node$i.yml"
  done
  for i in 1 2 3; do start "chat-$mode$i.out" "$bin/chat_node" --config "chat-$mode/node$i.yml" "${flags[@]}"; done
  for i in $(seq 40); do echo "Message $i"; done | "$bin/chat_client_tui" --host 127.77.0.1 --port 5001 --client-id 7 --patience 60s >/dev/null
  for i in 1 2 3; do
    until [ "$(wc -l <"chat-$mode/node_${i}_messages.jsonl")" = 40 ]; do sleep 0.1; done
  done
  stop
  pack "chat-$mode" "chat-$mode"
done

# The first release had none of the stores below.
[ -d "$sources/examples/sharded_kv" ] || [ -d "$sources/examples/small" ] || exit 0

"$here/write_live_files.sh" "$bin" "$to/live_files.tar.xz" 127.77.0.10:8001
"$here/write_prkdb.sh" "$bin" "$to/prkdb.tar.xz"

# The sharded store after a power loss: one shard has a snapshot, and the last writes are only in the journals.
machines=1=127.77.0.1:7301,2=127.77.0.2:7301,3=127.77.0.3:7301
sharded() { "$bin/sharded_kv" --machines $machines "$@" >/dev/null; }
for i in 1 2 3; do start "sharded$i.out" "$bin/sharded_kv" --machines $machines node --id $i --shards 3; done
for i in $(seq 50); do sharded put "key$i" "value $i"; done
for i in 1 2 3; do
  until compgen -G "sharded_kv-$i/group-*/snapshots/*.snap" >/dev/null; do # due after 16 MiB or more
    head -c 1000000 /dev/zero | sharded put filler -
  done
done
sharded del filler
for i in $(seq 51 100); do sharded put "key$i" "value $i"; done
mkdir unsynced
cp --parents sharded_kv-?/group-*/{committed,log/watermark,log/*.seg} unsynced
for i in $(seq 101 120); do sharded put "key$i" "value $i"; done
sharded put key1 'changed'
sharded del key2
kill -KILL "${pids[@]}"
wait "${pids[@]}" 2>/dev/null || true
pids=()
cp -r unsynced/. . # these files were not synced since they were copied
pack sharded_kv sharded_kv-1 sharded_kv-2 sharded_kv-3

# A service: a snapshot with token 1, and records after it with token 2. lock_service takes a snapshot only after
# 64 MiB, so the first members are built from the release's sources with a lower threshold.
cat >eager_locks.cpp <<'END'
#include "locks.hpp"
int main(int argc, char** argv) {
  const raft::cluster cluster("locks", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});
  raft::node_options options;
  options.snapshot_after_bytes = 1;
  return run(argc, argv, [&](real::env& env, const program_arguments& given) {
    return service::member(env, cluster, given.number(0), "", options);
  });
}
END
compile() { # SOURCE PROGRAM
  clang++ -std=c++20 -DASIO_HAS_CO_AWAIT=1 -DASIO_HAS_STD_COROUTINE=1 -I"$sources/include" -I"$sources/examples" \
    -I"$sources/examples/lock_service" -I"$sources/examples/small/lock_service" "$1" -pthread -o "$2"
}
compile eager_locks.cpp eager_locks
start_members() { # PROGRAM
  for i in 1 2 3; do
    "$1" $i &
    pids+=($!)
  done
}
await_token() { until [ "$("$bin/lock_service")" = "mine, token $1" ]; do sleep 1; done; }
start_members ./eager_locks
await_token 1
for i in $(seq 20); do "$bin/lock_service" >/dev/null; done # more bytes than a snapshot has, so that another is due
stop
start_members "$bin/lock_service"
await_token 2
stop
pack lock_service locks-1 locks-2 locks-3

# The second release had none of the files below.
[ -d "$sources/examples/lockstep_ctl" ] || [ -d "$sources/tools" ] || exit 0

# A backup of the Raft group, and a group of one that was restored from it.
start_raft() { # ID DIRECTORY PEERS
  rm -f "$2.out"
  start "$2.out" "$bin/raft_node" --id "$1" --listen "127.77.0.$1:7101" --peer "$3" --data-dir "$2" --no-shell \
    --log-segment-bytes 64k
}
for i in 1 2 3; do start_raft $i "raft$i" $peers; done
"$bin/lockstep-ctl" --cluster raft_replication --endpoints $endpoints backup backup
stop
"$bin/lockstep-ctl" --cluster raft_replication restore backup 1 127.77.0.1:7101 restored
start_raft 1 restored 1=127.77.0.1:7101
ctl put later 'after the restore'
stop
pack backup backup restored

# The same group, whose node 3 has lost its log and waits for a refill.
rm -r raft3/log
start_raft 3 raft3 $peers
stop
[ -f raft3/refill ]
pack refill raft1 raft2 raft3

# A state on disk: its marks hold the sessions and the agreed shape. And its backup, which lacks the last payment.
start_members "$bin/ledger"
"$bin/ledger" ann 500
"$bin/lockstep-ctl" --cluster ledger --endpoints unix:1.socket backup ledger-backup
"$bin/ledger" ann 20
stop
pack ledger ledger-*

# A state under log shipping and under the sequencer: snapshots, and records after them.
compile "$here/stored_states.cpp" stored_states
for way in shipping sequencer; do
  ./stored_states $way 10 49 >/dev/null
  pack $way $way-1 $way-2 $way-3
done

# The third release had none of the files below.
[ -f "$sources/include/lockstep/shipping/service.hpp" ] || exit 0

# The Raft group: each node was started alone with new addresses for all, so that the group has not committed them.
rm -r raft?
tar -xf "$to/raft.tar.xz"
for i in 1 2 3; do
  start "moved$i.out" "$bin/raft_node" --id $i --listen "127.77.0.1$i:7101" --peer "${peers//127.77.0./127.77.0.1}" \
    --data-dir "raft$i" --no-shell --log-segment-bytes 64k
  stop
  [ -f "raft$i/moved" ]
done
pack moved raft1 raft2 raft3

# A log with an atomic group.
cat >grouped.cpp <<'END'
#include <lockstep/log.hpp>
#include <lockstep/run.hpp>
using namespace lockstep;
awaitable<void> write_group(real::env& env) {
  auto opened = co_await append_log::open(env, "grouped.log");
  const position last = opened.log->append_all(1, {as_bytes("debit"), as_bytes("credit"), as_bytes("receipt")});
  co_await opened.log->durable(last.index);
  co_await opened.log->close();
}
int main() { return run(write_group); }
END
compile grouped.cpp grouped
./grouped
pack grouped_log grouped.log

# A service under each engine: a snapshot with sessions, and records after it. Outside Raft it has a second history.
sockets=(unix:1.socket unix:2.socket unix:3.socket)
service() { "$bin/lockstep-ctl" --cluster sample --endpoints unix:1.socket,unix:2.socket,unix:3.socket "$@"; }
await_service() { until service status >/dev/null 2>&1; do sleep 0.1; done; }
for engine in old shipping sequencer; do # `old` runs under Raft
  rm -rf sample-?
  for i in 1 2 3; do
    "$bin/sample_service" $engine $i "${sockets[@]}" 2>/dev/null &
    pids+=($!)
  done
  await_service
  service apply add '{"who": "ann", "amount": 500}'
  case $engine in
    old) service transfer 2 ;;
    shipping) service transfer --force 2 ;;
    sequencer) service transfer --force 3 ;;
  esac
  service apply add '{"who": "ann", "amount": 20}'
  service snapshot
  service apply add '{"who": "bob", "amount": 7}'
  service verify
  stop
  pack "service-${engine/old/raft}" sample-1 sample-2 sample-3
done
