#!/usr/bin/env bash
# The Raft demo: three nodes lose their leader, elect another one, and keep every write.
# Usage: demo.sh BIN_DIR [--keep]
# shellcheck source=scripts/demo_common.sh
. "$(dirname "$0")/../../scripts/demo_common.sh"
begin raft_node 17300 "$@"

start_node() {
  start "node$1" raft_node --id "$1" --listen "$(address "$1")" --peer "$(peers)" --http "$(http_port "$1")" --no-shell
}
find_leader() {
  for leader in 1 2 3; do
    if prints '^    "role": "leader"' raft_ctl --endpoints "$(address $leader)" -o json status; then return 0; fi
  done
  return 1
}
show_status() { show "raft_ctl --endpoints $(endpoints) status" 3; }

step "Start three nodes, which elect a leader"
for node in 1 2 3; do start_node $node; done
wait_until "a node leads" find_leader
show_status

step "Write at node 1, and read at node 2"
request "raft_ctl --endpoints $(address 1) put city Nairobi"
request "raft_ctl --endpoints $(address 2) get city"
expect '^Nairobi$'
proves "any node takes requests, and a read sees the writes that were acknowledged before it"

wait_until "a node leads" find_leader
killed=$leader
step "Kill the leader, node $killed (kill -9), and go on writing"
crash "node$killed"
request "raft_ctl --endpoints $(endpoints) put country Kenya"
request "raft_ctl --endpoints $(endpoints) get city"
expect '^Nairobi$'
show_status
proves "the other two nodes elected a leader, which has the earlier write"

step "Start node $killed again, and read its own copy"
start_node "$killed"
wait_until "node $killed has caught up" raft_ctl --endpoints "$(address "$killed")" get --stale country
request "raft_ctl --endpoints $(address "$killed") get --stale country"
expect '^Kenya$'
show_status
proves "node $killed rejoined the group, and got the write that it had missed"

finish "http://$host:$(http_port 1)/" \
  "raft_ctl --endpoints $(endpoints) put river Tana" \
  "raft_ctl --endpoints $(endpoints) status"
