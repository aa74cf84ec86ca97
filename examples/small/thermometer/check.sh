#!/bin/sh
# A watcher sees each reading, earlier ones too; a report waits for its server.
# Usage: check.sh THERMOMETER
set -eu
thermometer=$1
scratch=$(mktemp -d)
server=
watcher=
trap 'kill -9 $server $watcher 2>/dev/null || true; rm -rf "$scratch"' EXIT
cd "$scratch"

"$thermometer" kitchen 21.5 &
early=$!
"$thermometer" serve &
server=$!
wait "$early"
"$thermometer" watch >seen &
watcher=$!
"$thermometer" cellar -3
printf 'kitchen: 21.5\ncellar: -3\n' >expected
tries=0
until cmp -s expected seen; do
  tries=$((tries + 1))
  [ "$tries" -lt 300 ] || {
    diff expected seen >&2
    exit 1
  }
  sleep 0.1
done
kill "$server"
wait "$server"
server=
# The stream ends when the server does.
if wait "$watcher"; then
  echo "the watcher did not notice that its server has gone" >&2
  exit 1
fi
watcher=
