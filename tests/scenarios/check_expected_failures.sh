#!/bin/sh
# Each fault of expected_failures.txt is still found. A change to the order of events may move it to a later seed.
set -eu
sim_run=$1
grep -v '^#\|^$' "$(dirname "$0")/expected_failures.txt" | while read -r scenario seed message; do
  first=$("$sim_run" --scenario "$scenario" --from "$seed" --seeds 400 --twice 0 --only none | grep ' failed at ' || true)
  echo "$first"
  case $first in *"$message"*) continue ;; esac
  echo "From seed $seed on, $scenario does not first fail with \"$message\"." >&2
  echo "If the fault is fixed, remove it from expected_failures.txt and from lifetime/open_faults.hpp." >&2
  exit 1
done
