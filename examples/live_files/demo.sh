#!/usr/bin/env bash
# The live files demo: three folders become equal again after edits on both sides of a crash.
# Usage: demo.sh BIN_DIR [--keep]
# shellcheck source=scripts/demo_common.sh
. "$(dirname "$0")/../../scripts/demo_common.sh"
begin live_node 17500 "$@"

ctl="live_ctl --endpoints $(endpoints)"

start_node() {
  start "node$1" live_node --id "$1" --listen "$(address "$1")" --peer "$(peers)" --folder "node$1" \
    --http "$(http_port "$1")"
}
wait_for_equal_folders() {
  wait_until "the folders are equal" diff -r --from-file node1 node2 node3
  request "$ctl wait" >/dev/null
}

step "Start three nodes, with the folders node1, node2 and node3"
for node in 1 2 3; do start_node $node; done
wait_for_equal_folders
show "$ctl status" 3

step "Write a file in one folder"
show "echo 'Hello World!' >node1/hello.txt"
wait_for_equal_folders
show "grep Hello node*/hello.txt"
expect '^node3/hello.txt:Hello World!$'
proves "the file is in all three folders"

step "Kill node 1 (kill -9), and write files in its folder and in another one"
crash node1
show "echo 'Written while node 1 was down' >node1/offline.txt"
show "head -c 3M /dev/urandom >node2/video.bin"
wait_until "node 3 has the large file" cmp node2/video.bin node3/video.bin
show "echo node*/*"
proves "nodes 2 and 3 are a majority, and go on replicating"

step "Start node 1 again"
start_node 1
wait_for_equal_folders
show "echo node1/*; echo node3/*"
expect node1/video.bin
expect node3/offline.txt
show "$ctl verify" 1
proves "node 1 got the file that it had missed, and sent its own"

finish "http://$host:$(http_port 1)/" \
  "echo 'A second line' >>node2/hello.txt" \
  "cat node*/hello.txt" \
  "$ctl history"
