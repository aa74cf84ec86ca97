#!/bin/sh
# Upgrades three nodes one at a time, and lets one go back in between. Payments of the old program keep their dates, and
# count against the funds from version 2 on.
# Usage: upgrade.sh RELEASED_LEDGER LEDGER
set -eu
# shellcheck source=examples/small/ledger/nodes.sh
. "$(dirname "$0")/nodes.sh"

paid=0
replace() { # ID PROGRAM
  end "$1"
  ledger=$2
  begin "$1"
  paid=$((paid + 1))
  expect $paid cat 1
  for id in 1 2 3; do eventually has_stored $id cat $paid 'cast(who as text)'; done
}

for id in 1 2 3; do begin $id; done
expect 5 bob 5
expect 5 bob -3 3600
replace 1 "$2"
replace 2 "$2"
replace 1 "$1"
replace 3 "$2"
replace 1 "$2"
eventually grep -q 'agreed on the types of version 2' 1.errors 2.errors 3.errors
for ledger in "$1" "$2"; do expect "ledger: no funds" bob -3; done
expect 3 bob -2
for id in 1 2 3; do eventually has_stored $id cat $paid; done
echo "the ledger was upgraded node by node"
