#!/usr/bin/env bash
# Starts three nodes, edits files in one folder, and looks for them in the others. Exits with 0 when all were replicated.
# The nodes have a temporary directory and a loopback address of their own, so data/ and nodes that run there stay as
# they are.
set -euo pipefail
cd "$(dirname "$0")/../.."
scratch=$(mktemp -d)
# shellcheck disable=SC2046 # one word for each process
trap 'kill -9 $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$scratch"' EXIT
export LIVE_DATA=$scratch/data LIVE_HOST=127.$((128 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255)) LIVE_PORT=8000
. scripts/replication_common.sh

need_programs
until check_ports 2>/dev/null; do LIVE_PORT=$((LIVE_PORT + 10)); done # a program may listen on all addresses
for node in "${nodes[@]}"; do start_node "$node"; done
wait_until_ready

settle() { live_ctl wait --timeout 90s; }

failed=0
expect() { # NODE WHAT EXPECTED FOUND
  if [ "$3" = "$4" ]; then
    echo "✅ node$1: $2"
  else
    echo "❌ node$1: expected $3, found $4"
    failed=1
  fi
}

echo "Hello from live replication test!" >"$data/node1/live_test.txt"
settle
for node in "${nodes[@]}"; do
  text=$(cat "$data/node$node/live_test.txt" || true)
  expect "$node" "$text" "Hello from live replication test!" "$text"
done
echo

echo "A second line" >>"$data/node1/live_test.txt"
settle
for node in "${nodes[@]}"; do
  expect "$node" "2 lines" 2 "$(wc -l <"$data/node$node/live_test.txt")"
done
echo

for i in 1 2; do echo "File $i" >"$data/node1/test_$i.txt"; done
settle
for node in "${nodes[@]}"; do
  expect "$node" "2 test files" 2 "$(find "$data/node$node" -name 'test_*.txt' | wc -l)"
done
echo

head -c 3M /dev/urandom >"$data/node1/copy.bin"
mkdir "$data/node1/folder"
echo "deeper" >"$data/node1/folder/inside.txt"
settle
for node in 2 3; do
  expect "$node" "All files replicated correctly" "" "$(diff -r --no-dereference "$data/node1" "$data/node$node" 2>&1)"
done
echo

[ "$failed" = 0 ] || {
  tail -n 20 "$state"/node*.log >&2
  fail "❌ FAILED: the folders are not equal"
}

# Cleanup stops the nodes. It removes their files only with --yes, since its input is not a terminal.
if ./scripts/cleanup_replication.sh </dev/null >/dev/null 2>&1 || [ ! -e "$data/node1/live_test.txt" ]; then
  fail "❌ FAILED: cleanup does not ask before it removes files"
fi
./scripts/cleanup_replication.sh --yes >/dev/null
[ ! -e "$data" ] || fail "❌ FAILED: cleanup leaves $data"
echo "🎉 SUCCESS: Live replication is working perfectly!"
