#!/usr/bin/env bash
# Three nodes on this machine, whose folders data/node1, data/node2 and data/node3 are kept equal until Ctrl+C.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/replication_common.sh

need_programs
for node in "${nodes[@]}"; do
  if holder=$(holder_of "$node"); then
    fail "node$node runs already, as process $holder; ./scripts/cleanup_replication.sh ends it"
  fi
done
check_ports || fail "Nothing was started. ./scripts/cleanup_replication.sh ends what an earlier run has left."

trap 'kill $(jobs -p) 2>/dev/null || true; wait; echo; echo "The folders stay. ./scripts/cleanup_replication.sh removes them."' EXIT
trap 'exit 0' INT TERM
for node in "${nodes[@]}"; do start_node "$node"; done
wait_until_ready
live_ctl status
cat <<END

🎉 Live replication runs. Edit files in another terminal, in any of the three folders:
  echo "Hello World!" > $data/node1/hello.txt
  cat $data/node*/hello.txt
Watch it at http://$host:$(http_port 1)/ or with $bin/live_ctl history.
Ctrl+C ends it.
END
[ -e /usr/share/dict/words ] || echo "For a larger text to copy, /usr/share/dict/words: sudo apt-get install wamerican"
wait
