#!/usr/bin/env bash
# Writes what a release's live_node stores: write_live_files.sh BIN ARCHIVE [ADDRESS]
# The archive has a snapshot, and after it log records with a small file and a large one. The node keeps its address.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
archive=$(realpath "$2")
work=$(mktemp -d)
cd "$work"
where=${3:-127.77.0.9:8001}
live_node --id 1 --listen "$where" --peer "1=$where" --folder files &
trap 'kill $! 2>/dev/null || true; rm -rf "$work"' EXIT
step() {
  sh -c "$1"
  live_ctl --endpoints "$where" wait
}
step true
step 'mkdir files/d; echo early >files/d/early; ln -s d/early files/link'
# A snapshot is due after 64 MiB of records. The log has only small files, and each content once.
mkdir filler
for i in $(seq 520); do printf '%131072s' "$i" >"filler/$i"; done
step 'mv filler files'
step 'rm -r files/filler; echo late >files/late; yes | head -c 600k >large; mv large files'
kill $!
wait $!
# The node needs neither the filler's old versions nor a recycled segment, which have 64 MiB each.
find .replication \( -path '*/stage/*' -size 131072c -o -name '*.old' \) -delete
tar --sparse --format=posix --owner=0 --group=0 --numeric-owner -cJf "$archive" files .replication
