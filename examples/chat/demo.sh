#!/usr/bin/env bash
# The chat demo: three nodes lose their leader, and still deliver all messages in one order.
# Usage: demo.sh BIN_DIR [--keep]
# shellcheck source=scripts/demo_common.sh
. "$(dirname "$0")/../../scripts/demo_common.sh"
begin chat_node 17200 "$@"

start_node() {
  printf '%s\n' "node_id: $1" "host: $host" "port: $(port "$1")" "log_dir: logs" "seed_nodes:" \
    "  1: $(address 1)" "  2: $(address 2)" "  3: $(address 3)" >"node$1.yml"
  start "node$1" chat_node --config "node$1.yml" --majority-gate --quorum-acks --http "$(http_port "$1")"
}
show_health() { show "chat_node health --endpoints $(address "$1")" '1 3'; }
say() { request "echo '$2' | chat_client_tui --endpoints $(address "$1") --client-id 10$1"; } # NODE TEXT

step "Start three nodes with --majority-gate --quorum-acks, and send a message at two of them"
for node in 1 2 3; do start_node $node; done
for node in 1 2 3; do wait_until "node $node has a leader" chat_node health --endpoints "$(address $node)"; done
say 1 'Good morning'
expect '✓ seq=1$'
say 2 'Hello from node 2'
expect '✓ seq=2$'
show_health 1
proves "one leader numbers the messages of all nodes"

[[ $output =~ leader=node_([123]) ]] || fail "node 1 names no leader"
killed=${BASH_REMATCH[1]}
survivor=$((killed % 3 + 1))
step "Kill the leader, node $killed (kill -9), and send another message"
crash "node$killed"
say $survivor 'Is anyone still here?'
expect '✓ seq=3$'
show_health $survivor
proves "another node took over, and the numbers continue without a gap"

step "Start node $killed again, and compare the messages of all nodes"
start_node "$killed"
for node in 1 2 3; do
  wait_until "node $node has the last message" grep -q 'still here' "logs/node_${node}_messages.jsonl"
done
request "chat_client_tui --endpoints $(address "$killed") --history 10 </dev/null"
expect 'seq=3.*still here'
show "chat_log verify logs/node_*.jsonl"
proves "node $killed got the message that it had missed, and all nodes have the same order"

finish "http://$host:$(http_port 1)/metrics" \
  "chat_client_tui --endpoints $(address 1) --client-id 101 --history 10" \
  "chat_client_tui --endpoints $(address 2) --client-id 102    # in a third terminal, with the same PATH"
