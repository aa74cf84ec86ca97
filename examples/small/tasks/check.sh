#!/bin/sh
# The log is closed after a signal and after a task's failure, as docs/tasks.md shows.
# Usage: check.sh TASKS
set -eu
tasks=$1
page=$(cd "$(dirname "$0")/../../../docs" && pwd)/tasks.md
scratch=$(mktemp -d)
running=
trap '[ -z "$running" ] || kill -9 "$running" 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

"$tasks" >cancelled 2>&1 &
running=$!
until grep -qsx 'tick 2' cancelled; do
  kill -0 "$running"
  sleep 0.1
done
kill "$running"
wait "$running"
running=
tail -n 1 cancelled | grep -x 'the log is closed'

status=0
"$tasks" fail >failed 2>&1 || status=$?
awk '/^\$ tasks fail$/ { shown = 1; next } /^```$/ { shown = 0 } shown' "$page" | diff -u - failed
[ "$status" = 1 ]
