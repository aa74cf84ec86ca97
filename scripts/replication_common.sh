# Shared functions of the live replication scripts, which source this file in the checkout's root.
# shellcheck shell=bash

nodes=(1 2 3)
bin=${LIVE_BIN:-build/release/bin}
endpoints=127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003
state=data/.replication
made_by_us=$state/made_by_the_test # names of files, which cleanup removes without a question

fail() {
  echo "$*" >&2
  exit 1
}

need_programs() {
  if [ -z "${LIVE_BIN:-}" ]; then
    ./dev programs live_node live_ctl >build.log 2>&1 || {
      cat build.log >&2
      fail "the programs could not be built"
    }
    rm -f build.log
  fi
}

live_ctl() { "$bin/live_ctl" --endpoints "$endpoints" "$@"; }

# The process that holds a node's lock; nothing when there is none.
holder_of() { # NODE
  local lock=$state/node$1/LOCK
  [ -f "$lock" ] && ! flock --nonblock "$lock" true && cat "$lock"
}

# Prints the process that listens on a local port, as "812 (python3)", or nothing if the port is free.
listener_on() { # PORT
  local inode process
  inode=$(awk -v port="$(printf ':%04X' "$1")" '$4 == "0A" && substr($2, length($2) - 4) == port { print $10 }' \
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
  local port who taken=0
  for port in 8001 8002 8003 9001 9002 9003; do
    who=$(listener_on "$port")
    [ -z "$who" ] && continue
    echo "port $port is in use by process $who" >&2
    taken=1
  done
  return $taken
}

# Files in the nodes' folders that the test did not make.
files_of_users() {
  local file
  [ -d data/node1 ] || [ -d data/node2 ] || [ -d data/node3 ] || return 0
  find data/node[123] ! -type d -print0 2>/dev/null | while IFS= read -r -d '' file; do
    grep -qxF "${file#data/node?/}" "$made_by_us" 2>/dev/null || printf '%q\n' "$file"
  done
}

start_node() { # NODE
  mkdir -p "$state"
  "$bin/live_node" --id "$1" --listen "127.0.0.1:800$1" --http "900$1" --folder "data/node$1" \
    --peer 1=127.0.0.1:8001,2=127.0.0.1:8002,3=127.0.0.1:8003 </dev/null >"$state/node$1.out" 2>"$state/node$1.log" &
}

wait_until_ready() {
  local tries=0
  until live_ctl wait --timeout 5s 2>/dev/null; do
    for node in "${nodes[@]}"; do
      [ -n "$(holder_of "$node")" ] || [ "$tries" -lt 2 ] || {
        cat "$state/node$node.log" >&2
        fail "node$node has ended"
      }
    done
    tries=$((tries + 1))
    [ "$tries" -lt 12 ] || fail "the nodes do not find each other: see $state/node*.log"
  done
}
