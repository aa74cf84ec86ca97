#!/usr/bin/env bash
# Runs a demo with --keep, types the commands and opens the page that it prints, and checks that it cleans up.
# Usage: test_demo.sh BIN_DIR EXAMPLE
#        test_demo.sh BIN_DIR endings    a demo also cleans up without --keep, and when a check fails
set -euo pipefail
bin=$(realpath "$1")
examples=$(realpath "$(dirname "$0")/../../examples")
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$scratch"' EXIT
cd "$scratch"
export TMPDIR="$scratch/a folder" DEMO_HOST=127.$((128 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255))
mkdir "$TMPDIR"
: >told

fail() {
  cat told
  echo "FAILED: $*"
  exit 1
}

expect_nothing_left() {
  [ -z "$(ls -A "$TMPDIR")" ] || fail "the demo has left files"
  [ -z "$(find /proc/[0-9]*/cwd -maxdepth 0 -lname "$TMPDIR/*" 2>/dev/null)" ] || fail "the demo has left processes"
}

if [ "$2" = endings ]; then
  "$examples/raft_replication/demo.sh" "$bin" >told 2>&1 || fail "the demo has failed"
  expect_nothing_left
  mkdir wrong
  ln -s "$bin/raft_node" wrong
  printf '#!/usr/bin/env bash\nset -o pipefail\n%q "$@" | sed s/Nairobi/Mombasa/\n' "$bin/raft_ctl" >wrong/raft_ctl
  chmod +x wrong/raft_ctl
  if "$examples/raft_replication/demo.sh" wrong >told 2>&1; then fail "the demo has accepted a wrong value"; fi
  grep -q 'output lacks.*Nairobi' told || fail "the demo does not name the wrong value"
  expect_nothing_left
  exit
fi

"$examples/$2/demo.sh" "$bin" --keep >told 2>&1 &
demo=$!
until grep -q '^Ctrl+C stops' told; do
  kill -0 $demo 2>/dev/null || fail "the demo has ended"
  sleep 0.1
done

# The commands have their default timeouts, which a loaded machine may exceed.
deadline=$((SECONDS + 120))
until bash -ec "$(sed -n '/^Type in/,$s/^    //p' told)" </dev/null >typed; do
  [[ $? == [34] && $SECONDS -lt $deadline ]] || fail "a command to try has failed"
  sleep 0.1
done
[ -s typed ] || fail "the commands to try print nothing"
no_proxy='*' python3 -c 'import sys, urllib.request; assert urllib.request.urlopen(sys.argv[1]).read()' \
  "$(sed -n 's/^Open //p' told)" || fail "the page does not open"

kill $demo
wait $demo || fail "the demo did not stop cleanly"
expect_nothing_left
cat told typed
