#!/bin/sh
# run.py prints a row with its latency, and a benchmark leaves the user's files alone.
# usage: test_run.sh BIN-DIR
set -eux
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
mkdir "$folder/scratch" "$folder/ship-live"
touch "$folder/scratch/mine" "$folder/ship-live/mine"
run() { python3 -B "$(dirname "$0")/run.py" "$@" ship --quick --filter=live/100B; }

table=$(run "$1" --out "$folder")
echo "$table" | grep 'live/100B .* µs'
echo "$table" | grep ', 1 round$'
LOCKSTEP_BENCH_DIR=$folder "$1/lockstep_bench_ship" --benchmark_filter=live/100B/lockstep
[ "$(cd "$folder" && find . -type f | sort | xargs)" = './report.json ./scratch/mine ./ship-live/mine' ]

run "$1" --out "$folder/report.json" 2>&1 | grep 'cannot write to the directory'

rates='import run; print(run.with_prefix(1012 * 2**20, "B/s"), run.with_prefix(999_800, "/s"), run.with_prefix(1234, "/s"))'
[ "$(PYTHONPATH=$(dirname "$0") python3 -B -c "$rates")" = '1010 MiB/s 1000 k/s 1.23 k/s' ]
