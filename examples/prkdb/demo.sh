#!/usr/bin/env bash
# The PrkDB demo: a leader is killed, a follower is promoted, and the old leader returns as a follower.
# Usage: demo.sh BIN_DIR [--keep]
# shellcheck source=scripts/demo_common.sh
. "$(dirname "$0")/../../scripts/demo_common.sh"
begin prkdb 17400 "$@"

start_node() { # NODE COMMAND FLAG...
  start "node$1" prkdb "${@:2}" --id "node$1" --listen "$(address "$1")" --data-dir "node$1" \
    --metrics "$host:$(http_port "$1")" --backoff-base 100ms --backoff-max 500ms
}
start_leader() { start_node 1 leader --min-followers 1 --follower "node2=$(address 2),node3=$(address 3)"; }
# Sets `token`, which names the write.
put_order() { # NODE KEY VALUE
  request "prkdb --endpoints $(address "$1") put order $2 '$3'"
  token=${output##*$'\n'}
}

step "Start a leader with --min-followers 1, and two followers"
start_leader
for node in 2 3; do start_node $node follower --leader "$(endpoints)" --mode push; done
show "prkdb --endpoints $(address 2) health" '1 3 4'

step "Write an order at the leader, and read it at both followers"
put_order 1 1 '{"customer": "ann", "cents": 250}'
for node in 2 3; do
  request "prkdb --endpoints $(address $node) get order 1 --after $token"
  expect '"ann"'
done
proves "with the token that put prints, a client reads its own write at any node"

step "Kill the leader (kill -9), and promote node 2"
crash node1
show "prkdb --endpoints $(address 2) promote" '1 3 4'
echo "   The warning concerns only unacknowledged writes: with --min-followers 1, a follower has all others."
put_order 2 2 '{"customer": "bob", "cents": 990}'
proves "node 2 leads, and node 3 acknowledges its writes"

step "Start the old leader again, with its old command line"
start_leader
wait_until "node 1 has the new order" prkdb --endpoints "$(address 1)" get order 2
request "prkdb --endpoints $(address 1) scan order"
expect '"ann"'
expect '"bob"'
proves "node 1 follows its successor, and has the orders from before and after the failover"

finish "http://$host:$(http_port 2)/" \
  "prkdb --endpoints $(endpoints) put order 3 '{\"cents\": 100}'" \
  "prkdb --endpoints $(address 3) scan order    # at a follower"
