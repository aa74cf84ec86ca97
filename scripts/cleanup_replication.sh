#!/usr/bin/env bash
# Ends this checkout's nodes, removes data/node1 to data/node3, and checks that the ports are free.
# Usage: cleanup_replication.sh [--yes]   --yes: also files that you made there, without a question
# Exits with 3 when another process uses one of the ports.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/replication_common.sh

case "${1:-}" in
  '') may_remove=no ;;
  --yes) may_remove=yes ;;
  *) sed -n 's/^# //p' "$0" | head -n 3 >&2; exit 2 ;;
esac

for node in "${nodes[@]}"; do
  if holder=$(holder_of "$node"); then
    kill "$holder"
    tries=0
    while holder_of "$node" >/dev/null; do
      tries=$((tries + 1))
      [ "$tries" != 50 ] || kill -9 "$holder"
      sleep 0.1
    done
    echo "✅ node$node: ended process $holder"
  fi
done

users=$(files_of_users)
if [ -n "$users" ] && [ "$may_remove" = no ]; then
  echo "The nodes' folders still have these files:"
  head -n 20 <<<"$users"
  count=$(wc -l <<<"$users")
  [ "$count" -le 20 ] || echo "... and $((count - 20)) more"
  answer=no
  [ ! -t 0 ] || read -r -p "Remove them? [y/N] " answer
  case $answer in
    y | Y | yes) ;;
    *) fail "Nothing was removed. --yes removes them without a question." ;;
  esac
fi
rm -rf "$data/node1" "$data/node2" "$data/node3" "$state"
rmdir "$data" 2>/dev/null || true
echo "✅ The node folders are removed"
check_ports || {
  echo "These processes are not this checkout's nodes, and were left alone." >&2
  exit 3
}
echo "✅ The ports $(node_port 1)-$(node_port 3) and $(http_port 1)-$(http_port 3) are free"
