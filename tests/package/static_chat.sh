#!/usr/bin/env bash
# Builds chat_node as examples/chat/deploy/Dockerfile does. Runs two nodes in a root that holds only the program, their
# files and /etc/hosts, which a container engine provides too. The build takes minutes, so the test is skipped unless it
# runs as root with LOCKSTEP_BIG_TESTS=1.
#   static_chat.sh SOURCE WORK
set -euo pipefail
source=$1
work=$2/static_chat
if [ -z "${LOCKSTEP_BIG_TESTS:-}" ]; then
  echo "skipped: LOCKSTEP_BIG_TESTS=1 runs it"
  exit 77
fi
if [ "$(id -u)" != 0 ]; then
  echo "skipped: only root can run a program in another root"
  exit 77
fi

cmake -S "$source" -B "$work/build" -G Ninja -DCMAKE_BUILD_TYPE=Release -DLOCKSTEP_STATIC=ON \
  -DLOCKSTEP_BUILD_TESTS=OFF -DLOCKSTEP_BUILD_BENCHMARKS=OFF
cmake --build "$work/build" --target chat_node

root=$(mktemp -d)
nodes=()
end() {
  for node in "${nodes[@]}"; do kill -9 "$node" 2>/dev/null || true; done
  rm -rf "$root"
}
trap end EXIT

chmod 755 "$root"
mkdir "$root"/{bin,configs,etc,data}
cp "$work/build/bin/chat_node" "$root/bin"
chown 10001:10001 "$root/data"
# Picks addresses that no concurrent run uses.
network=127.$(($$ >> 16 & 127 | 128)).$(($$ >> 8 & 255))
for id in 1 2; do
  address=$network.$(((($$ & 127) << 1) + id - 1))
  echo "$address chat_node$id" >>"$root/etc/hosts"
  sed "s/^host: .*/host: $address/; /^  3: /d" "$source/examples/chat/deploy/configs/node$id.yml" \
    >"$root/configs/node$id.yml"
done

in_root() { chroot --userspec=10001:10001 "$root" /bin/chat_node "$@"; }
for id in 1 2; do
  chroot --userspec=10001:10001 "$root" /bin/chat_node --config "/configs/node$id.yml" \
    --majority-gate --quorum-acks >"$work/node$id.log" 2>&1 &
  nodes+=($!)
done
SECONDS=0
until in_root health --config /configs/node1.yml 2>/dev/null &&
  in_root health --config /configs/node2.yml 2>/dev/null; do
  if [ $SECONDS -gt 60 ] || ! kill -0 "${nodes[@]}"; then
    tail -n 100 "$work"/node?.log
    echo "FAILED: the nodes do not take messages"
    exit 1
  fi
  sleep 0.2
done
kill -INT "${nodes[@]}"
for node in "${nodes[@]}"; do wait "$node"; done
nodes=()
ls -l "$root/data/logs"
