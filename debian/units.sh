#!/bin/sh
# Writes a systemd template for each server into DIRECTORY, from unit.in: units.sh DIRECTORY
set -eu
mkdir -p "$1"
while IFS='|' read -r system program fixed description; do
  sed "s/@SYSTEM@/$system/; s/@PROGRAM@/$program/; s/@FIXED@/$fixed/; s/@DESCRIPTION@/$description/; s/ *\$//" \
    "$(dirname "$0")/unit.in" >"$1/lockstep-$system@.service"
done <<'UNITS'
chat|chat_node||Chat node
cityhall|cityhall|--data-dir data|CityHall node
live|live_node||Live files node
prkdb|prkdb|--data-dir data|PrkDB node
raft|raft_node|--data-dir data --no-shell|Raft key-value node
sharded|sharded_kv|--data-dir data|Sharded key-value node
UNITS
