#!/bin/sh
# A search that is stopped from outside does not count as a kill of its mutant.
set -eu
scratch=$(mktemp -d)
# Without full disks this mutant survives, so the search lasts.
"$1" --mutants --mutant log-ignore-full-disk --without disk_full --seeds 100000000 --jobs 1 >"$scratch/out" 2>&1 &
parent=$!
trap 'rm -rf "$scratch"' EXIT
until child=$(grep -ls "^PPid:[[:space:]]*$parent\$" /proc/[0-9]*/status | cut -d / -f 3) && [ -n "$child" ]; do
  kill -0 "$parent"
done
kill -KILL "$child"
status=0
wait "$parent" || status=$?
cat "$scratch/out"
[ "$status" = 1 ]
grep -q 'the search for log-ignore-full-disk was stopped from outside' "$scratch/out"
