#!/bin/sh
# Counts the instructions of one command of a service, for its client and three members, in this checkout and in a
# commit without shapes and comparisons. The difference of two runs leaves out the start. Needs valgrind.
# Usage: instructions.sh [COMMIT [RAFT|SEQUENCER|SHIPPING]]; the last two need 0.4.0 or later.
set -eu
engine=${2:-RAFT}
cd "$(dirname "$0")/../.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
git archive "${1:-98dccab}" include | tar -x -C "$scratch"

count() { # COMMANDS
  cd "$(mktemp -d "$scratch/run-XXXXXX")"
  valgrind --tool=callgrind ../commands "$1" 2>&1 | sed -n 's/.*Collected : //p'
}
measure() { # HEADERS
  "${CXX:-g++}" -std=c++20 -O2 -DNDEBUG "-DUNDER_$engine" -w -pthread -I "$1" bench/service/commands.cpp -o "$scratch/commands"
  echo $((($(count 110000) - $(count 10000)) / 100000))
}
before=$(measure "$scratch/include")
now=$(measure include)
echo "instructions for a command: $before before, $now now, $((now * 1000 / before)) per mille"
