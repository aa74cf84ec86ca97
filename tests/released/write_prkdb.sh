#!/usr/bin/env bash
# Writes prkdb-1.tar.xz: a leader's snapshot and log, with histories and compressed records. write_prkdb.sh BIN
set -euo pipefail
archive=$(realpath "$(dirname "$0")")/prkdb-1.tar.xz
PATH=$(realpath "$1"):$PATH
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
export PRKDB_ADDR=unix:socket
prkdb leader --id lead --listen $PRKDB_ADDR --data-dir lead --retain 16k --collection order=field_by_field &
until prkdb health; do kill -0 $!; done
for key in {0..59}; do
  prkdb put order "$key" "{\"padding\": \"$(printf '%*s' $((100 * key)) '' | tr ' ' x)\"}"
done
prkdb del order 0
kill $!
wait
tar --owner=0 --group=0 -cJf "$archive" lead
