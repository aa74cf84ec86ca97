# Shared functions of the live replication scripts, which source this file in the checkout's root.
# The defaults are those of examples/live_files/README.md. The test sets these variables:
#   LIVE_BIN    the directory of live_node and live_ctl; without it they are built
#   LIVE_DATA   the directory of the nodes' folders
#   LIVE_HOST   the IPv4 address of the nodes
#   LIVE_PORT   node N listens on this port plus N, and serves its page 1000 ports higher
# shellcheck shell=bash

nodes=(1 2 3)
bin=${LIVE_BIN:-build/release/bin}
data=${LIVE_DATA:-data}
host=${LIVE_HOST:-127.0.0.1}
state=$data/.replication
pids=() # of the nodes that this script started

node_port() { echo $((${LIVE_PORT:-8000} + $1)); }
http_port() { echo $(($(node_port "$1") + 1000)); }
address_of() { echo "$host:$(node_port "$1")"; }

fail() {
  echo "$*" >&2
  exit 1
}

need_programs() {
  [ -z "${LIVE_BIN:-}" ] || return 0
  ./dev programs live_node live_ctl || fail "the programs could not be built"
}

live_ctl() { "$bin/live_ctl" --endpoints "$(address_of 1),$(address_of 2),$(address_of 3)" "$@"; }

# The process that holds a node's lock; nothing when there is none.
holder_of() { # NODE
  local lock=$state/node$1/LOCK
  [ -f "$lock" ] && ! flock --nonblock "$lock" true && cat "$lock"
}

# Prints the process that listens on a port of $host, as "812 (python3)", or nothing if the port is free.
listener_on() { # PORT
  local a b c d pattern inode process
  IFS=. read -r a b c d <<<"$host"
  # The wildcard address or $host, in either byte order.
  pattern=$(printf '(^0+|%02X%02X%02X%02X|%02X%02X%02X%02X):%04X$' "$d" "$c" "$b" "$a" "$a" "$b" "$c" "$d" "$1")
  inode=$(awk -v pattern="$pattern" '$4 == "0A" && $2 ~ pattern { print $10 }' \
    /proc/net/tcp /proc/net/tcp6 2>/dev/null | head -n 1 || true)
  [ -n "$inode" ] || return 0
  for process in /proc/[0-9]*; do
    if find "$process/fd" -lname "socket:\[$inode\]" 2>/dev/null | grep -q .; then
      echo "${process#/proc/} ($(cat "$process/comm"))"
      return
    fi
  done
  echo "a process of another user"
}

check_ports() {
  local node port who taken=0
  for node in "${nodes[@]}"; do
    for port in "$(node_port "$node")" "$(http_port "$node")"; do
      who=$(listener_on "$port")
      [ -z "$who" ] && continue
      echo "port $port is in use by process $who" >&2
      taken=1
    done
  done
  return $taken
}

# The files in the nodes' folders.
files_of_users() {
  local file
  { find "$data"/node[123] ! -type d -print0 2>/dev/null || true; } | while IFS= read -r -d '' file; do
    printf '%q\n' "$file"
  done
}

start_node() { # NODE
  mkdir -p "$state"
  "$bin/live_node" --id "$1" --listen "$(address_of "$1")" --http "$(http_port "$1")" --folder "$data/node$1" \
    --peer "1=$(address_of 1),2=$(address_of 2),3=$(address_of 3)" \
    </dev/null >"$state/node$1.out" 2>"$state/node$1.log" &
  pids[$1]=$!
}

wait_until_ready() {
  local node deadline=$((SECONDS + 60))
  until live_ctl wait --timeout 5s 2>/dev/null; do
    for node in "${nodes[@]}"; do
      kill -0 "${pids[node]}" 2>/dev/null || {
        cat "$state/node$node.log" >&2
        fail "node$node has ended"
      }
    done
    [ "$SECONDS" -lt "$deadline" ] || fail "the nodes do not find each other: see $state/node*.log"
    sleep 0.1
  done
}
