#!/usr/bin/env bash
# The CityHall demo: a leader ships its log to a replica that is stopped, and then killed, and misses nothing.
# Usage: demo.sh BIN_DIR [--keep]
# shellcheck source=scripts/demo_common.sh
. "$(dirname "$0")/../../scripts/demo_common.sh"
begin cityhall 17100 "$@"

client="cityhall client --endpoints $(address 1)"

start_leader() {
  start leader cityhall leader --host "$host" --port "$(port 1)" --replication-port "$(port 4)" \
    --http "$(http_port 1)" --data-dir leader
}
start_replica() {
  start replica cityhall replica --host "$host" --port "$(port 2)" --leader "$(address 4)" --data-dir replica1
  wait_until "the replica has caught up" grep -q 'caught up' replica.log
}
wait_for_entries() {
  wait_until "the replica has $1 entries" prints "^Total Entries: *$1\$" cityhall replica status --data-dir replica1
}
show_status() { show "cityhall replica status --data-dir replica1" 1; }

step "Start a leader"
start_leader
indent 'leader | ' <leader.out

step "Start a replica of the empty leader"
start_replica
indent 'replica | ' <replica.log
wait_for_entries 0
proves "a replica of an empty leader is caught up"

step "Write one key"
request "$client put city Nairobi"
wait_for_entries 1
show_status
expect '^Last Synced Segment: *1$'
proves "the segment reached the replica's own log: both totals rose"

step "Stop the replica (Ctrl+C), write two more keys, start it again"
stop replica
request "$client put country Kenya"
request "$client put event RustAfrica"
start_replica
indent 'replica | ' <replica.log
grep -q 'behind by 2' replica.log || fail "the replica did not say that it was behind"
wait_for_entries 3
proves "the replica knew that it was behind, and got exactly what it had missed"

step "Kill the replica (kill -9), write 20 keys, start it again"
crash replica
for i in {1..20}; do request "$client put key$i value$i" >/dev/null; done
start_replica
wait_for_entries 23
show_status
proves "23 writes, 23 entries: nothing lost, nothing counted twice"

step "Kill the leader (kill -9) and start it again on the same directory"
crash leader
start_leader
request "$client get city"
expect '^Nairobi$'
request "$client put motto 'it is all in the log'"
wait_for_entries 24
proves "the leader recovered its acknowledged writes, and the replica reconnected by itself"

step "Stop both and compare their histories"
stop replica
stop leader
show "cityhall verify leader replica1"
proves "one checksum over the whole history is the same on both sides"

if [ -n "$keep" ]; then
  start_leader
  start_replica
fi
finish "http://$host:$(http_port 1)/metrics" \
  "$client put river Tana" \
  "cityhall client --endpoints $(address 2) scan    # at the replica"
