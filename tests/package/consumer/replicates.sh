#!/usr/bin/env bash
# Three nodes of the manual's lock service keep a lock when one of them is killed: replicates.sh LOCK_SERVICE
set -euo pipefail
service=$(realpath "$1")
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill -9; wait 2>/dev/null; rm -rf "$scratch"' EXIT
cd "$scratch"

for id in 1 2 3; do "$service" $id & done
first=$(timeout 60 "$service")
kill -9 $!
wait $! 2>/dev/null || true
second=$(timeout 60 "$service")
echo "$first; $second"
# On a stalled machine the lease may have expired; the token then shows that the first grant was kept.
[[ $first == "mine, token 1" && ($second == "taken, token 1" || $second == "mine, token 2") ]]
