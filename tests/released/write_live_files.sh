#!/usr/bin/env bash
# Writes what a release's live_node stores, for examples/live_files/tests/e2e: write_live_files.sh BIN ARCHIVE
# The archive has a snapshot, and behind it log records with a small file and with the pieces of a large one.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
archive=$(realpath "$2")
work=$(mktemp -d)
cd "$work"
where=127.77.0.9:8001
live_node --id 1 --listen $where --peer 1=$where --folder files &
trap 'kill $! 2>/dev/null || true; rm -rf "$work"' EXIT
step() {
  sh -c "$1"
  live_ctl --endpoints $where wait
}
step true
step 'mkdir files/d; echo early >files/d/early; ln -s d/early files/link'
step 'yes | head -c 65M >filler; mv filler files'
step 'rm files/filler; echo late >files/late; yes | head -c 600k >large; mv large files'
kill $!
wait $!
tar --sparse --format=posix --owner=0 --group=0 --numeric-owner -cJf "$archive" files .replication
