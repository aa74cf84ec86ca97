#!/usr/bin/env bash
# The small example programs work with --tls-cert, --tls-key and --tls-ca, and then refuse a client without them.
# Usage: encrypted_examples.sh BIN
set -euo pipefail
PATH=$(realpath "$1"):$PATH
scratch=$(mktemp -d)
stop_all() {
  for pid in $(jobs -p); do kill -9 "$pid" 2>/dev/null || true; done
  wait 2>/dev/null
}
trap 'stop_all; rm -rf "$scratch"' EXIT
cd "$scratch"

key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
openssl req -x509 "${key[@]}" -subj /CN=authority -keyout ca.key -out ca.pem 2>/dev/null
for name in node-1 node-2 node-3 client; do
  openssl req -x509 "${key[@]}" -subj /CN=$name -CA ca.pem -CAkey ca.key -keyout $name.key -out $name.pem 2>/dev/null
done

begin() { # PROGRAM
  stop_all
  program=$1
  mkdir "$scratch/$program"
  cd "$scratch/$program"
}
start_as() { # CERTIFICATE [ARGUMENT...]
  "$program" --tls-cert "../$1.pem" "${@:2}" --tls-key="../$1.key" --tls-ca ../ca.pem >>out 2>&1 &
}
start_group() { for id in 1 2 3; do start_as node-$id $id; done; }
expect() { # PATTERN
  for _ in $(seq 600); do
    grep -qs "$1" out && return
    sleep 0.1
  done
  echo "$program does not print '$1':" >&2
  cat out >&2
  exit 1
}

begin lock_service
start_group
start_as client
expect '^mine, token 1$'

begin ordered_lines
start_group
expect '^5: '

begin replicated_counter
start_group
expect '^3$'

begin mirrored_log
start_as node-1 original
start_as client copy
expect '^line 3$'

begin thermometer
start_as node-1 serve
start_as client kitchen 21.5
wait $!
start_as client watch
expect '^kitchen: 21.5$'
if thermometer cellar 4 2>refused; then
  echo "a client without a certificate was served" >&2
  exit 1
fi
