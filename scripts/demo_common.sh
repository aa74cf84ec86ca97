# What the demos share. Each examples/*/demo.sh sources this file, and calls begin first.
# A demo runs in a temporary directory, on free ports of DEMO_HOST (127.0.0.1), and ends only what it has started.
# shellcheck shell=bash
set -euo pipefail

host=${DEMO_HOST:-127.0.0.1}
wait_seconds=120
declare -A pids=() # of the running nodes, by name
output=            # of the last command that was shown

fail() {
  echo "demo: $*" >&2
  exit 1
}

# --- Beginning and end ------------------------------------------------------------------------------------------

begin() { # PROGRAM FIRST_PORT BIN_DIR [--keep]
  case $#:${4:-} in
    3: | 4:--keep) keep=${4:-} ;;
    *)
      echo "usage: $0 BIN_DIR [--keep]" >&2
      exit 2
      ;;
  esac
  [ -x "$3/$1" ] || fail "no program at $3/$1"
  bin=$(realpath "$3")
  PATH=$bin:$PATH
  first_port=$2
  while has_busy_port; do first_port=$((first_port + 10)); done
  work=$(realpath "$(mktemp -d "${TMPDIR:-/tmp}/lockstep-demo.XXXXXX")")
  trap clean_up EXIT
  trap 'exit 130' INT TERM HUP PIPE
  cd "$work"
}

clean_up() {
  local status=$? name
  set +e
  trap '' INT TERM HUP PIPE
  for name in "${!pids[@]}"; do crash "$name"; done
  if [ "$status" != 0 ] && [ "$status" != 130 ]; then
    echo "demo: FAILED; the programs' logs:" >&2
    tail -v -n 30 -- *.log >&2
  fi
  rm -rf "$work"
  exit "$status"
}

# With --keep, prints the page and the commands to try, and waits for Ctrl+C.
finish() { # URL COMMAND...
  printf '\nThe demo is over; everything held.\n'
  if [ -z "$keep" ]; then
    echo "With --keep, the nodes stay up for you to try."
    return
  fi
  local name
  trap 'exit 0' INT TERM
  printf '\nOpen %s\nType in another terminal:\n\n' "$1"
  printf '    %s\n' "export PATH=$(printf %q "$bin"):\$PATH" "cd $(printf %q "$work")" "${@:2}"
  echo
  for name in "${!pids[@]}"; do echo "$name is process ${pids[$name]}, and logs to $name.log."; done | sort
  echo "Ctrl+C stops the nodes and removes their directory."
  wait 2>/dev/null
  pids=()
}

# --- Addresses: a demo has the nine ports after first_port ------------------------------------------------------

port() { echo $((first_port + $1)); }
address() { echo "$host:$(port "$1")"; }
http_port() { port $((6 + $1)); }
endpoints() { echo "$(address 1),$(address 2),$(address 3)"; }
peers() { echo "1=$(address 1),2=$(address 2),3=$(address 3)"; }

has_busy_port() {
  local n
  for n in {1..9}; do
    if grep -qsE ":$(printf %04X "$(port "$n")") 0+:0000 0A" /proc/net/tcp /proc/net/tcp6; then return 0; fi
  done
  return 1
}

# --- Nodes ------------------------------------------------------------------------------------------------------

start() { # NAME COMMAND...
  : >"$1.out" # so that the ready line of an earlier start is gone
  "${@:2}" </dev/null >"$1.out" 2>"$1.log" &
  pids[$1]=$!
  wait_until "$1 is ready" grep -q '^ready:' "$1.out"
}

stop() { # NAME
  local pid=${pids[$1]}
  kill -INT "$pid"
  wait "$pid" || fail "$1 did not stop cleanly"
  unset "pids[$1]"
}

crash() { # NAME
  # A node that a user has killed is no longer a job, and its pid may belong to another process by now.
  if grep -qx "${pids[$1]}" <<<"$(jobs -p)"; then kill -9 "${pids[$1]}"; fi
  wait "${pids[$1]}" || true
  unset "pids[$1]"
} 2>/dev/null

wait_until() { # CONDITION_IN_WORDS COMMAND...
  local name deadline=$((SECONDS + wait_seconds))
  until "${@:2}" >/dev/null 2>&1; do
    for name in "${!pids[@]}"; do kill -0 "${pids[$name]}" 2>/dev/null || fail "$name has ended"; done
    [ "$SECONDS" -lt "$deadline" ] || fail "timed out waiting until $1"
    sleep 0.1
  done
}

prints() { grep -q -- "$1" <<<"$("${@:2}")"; } # PATTERN COMMAND...

# --- Telling the story ------------------------------------------------------------------------------------------

step() { printf '\n== %s\n' "$*"; }
proves() { printf '   proves: %s\n' "$*"; }
indent() { sed "s/^/   $1/"; } # PREFIX

# Prints a command line and its output. Repeats it while it exits with one of the CODES.
show() { # LINE [CODES]
  echo "   \$ $1"
  run_line "$1" "${2:-}"
}

# Shows a client's request. It allows for a slow disk, and is repeated while there is no leader or no answer.
request() { # LINE
  echo "   \$ $1"
  run_line "$1 --timeout ${wait_seconds}s" '3 4'
}

run_line() { # LINE CODES
  local deadline=$((SECONDS + wait_seconds))
  until output=$(eval "$1" 2>&1); do
    [[ " $2 " == *" $? "* && $SECONDS -lt $deadline ]] || fail "the command has failed: $output"
    sleep 0.1
  done
  [ -z "$output" ] || indent '' <<<"$output"
}

expect() { grep -q -- "$1" <<<"$output" || fail "the output lacks '$1'"; } # PATTERN
