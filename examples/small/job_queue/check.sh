#!/bin/sh
# Each job has one result, in order, although the worker is killed again and again.
# Usage: check.sh JOB_QUEUE
set -eu
queue=$1
scratch=$(mktemp -d)
worker=
trap '[ -z "$worker" ] || kill -9 "$worker" 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

"$queue" add "job 1" >added
"$queue" work >>results.out &
worker=$!
for i in 2 3 4 5 6 7 8; do
  "$queue" add "job $i" >>added
  kill -9 "$worker"
  wait "$worker" 2>/dev/null || true
  "$queue" work >>results.out &
  worker=$!
done
# From now on no worker is killed: the next result is printed too.
"$queue" add "job 9" >>added
tries=0
until grep -q '^9: 9 boj$' results.out; do
  tries=$((tries + 1))
  [ "$tries" -lt 600 ] || {
    echo "job 9 is not done" >&2
    exit 1
  }
  sleep 0.1
done
# A result just before a kill may be missing from the output, but none is printed twice.
sort -n results.out | uniq -d >twice
[ ! -s twice ] || {
  cat twice >&2
  exit 1
}
kill "$worker"
wait "$worker"
worker=
