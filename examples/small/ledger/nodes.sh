# shellcheck shell=sh
# For check.sh and upgrade.sh: runs nodes and clients of the program $ledger in a temporary folder.
ledger=$1
scratch=$(mktemp -d)
trap 'kill $(cat "$scratch"/*.pid) 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch" || exit

fail() {
  echo "$*" >&2
  tail ./*.errors >&2
  exit 1
}
begin() { # ID
  timeout 300 "$ledger" "$1" 2>"$1.errors" &
  echo $! >"$1.pid"
}
end() { # ID
  pkill -9 -P "$(cat "$1.pid")"
  wait "$(cat "$1.pid")" 2>/dev/null || true # it holds its directory until then
}
expect() { # BALANCE ARGUMENT...
  wanted=$1
  shift
  got=$(timeout 60 "$ledger" "$@" 2>&1) || true
  [ "$got" = "$wanted" ] || fail "ledger $*: expected '$wanted', got '$got'"
}
sql() { # ID STATEMENT
  python3 -c 'import sqlite3, sys
for row in sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None).execute(sys.argv[2]): print(*row)' \
    "ledger-$1.db" "$2"
}
eventually() { # COMMAND...
  for _ in $(seq 600); do
    if "$@"; then return 0; fi
    sleep 0.1
  done
  fail "never true: $*"
}
has_balance() { [ "$(timeout 60 "$ledger" "$1" 0)" = "$2" ]; }
has_stored() { # ID WHO SUM [COLUMN]
  [ "$(sql "$1" "select sum(amount) from entries where ${4:-who} = '$2'")" = "$3" ]
}
