#!/usr/bin/env bash
# Runs the shell commands of a page, as a reader would paste them: run_page.sh PAGE BIN [PROJECT_BUILD]
# A comment that begins with a number is the output of its command.
set -euo pipefail
page=$(realpath "$1")
PATH=$(realpath "$2"):$PATH
directory=$(mktemp -d)
cleanup() {
  for pid in $(jobs -p); do kill -9 "$pid" 2>/dev/null || true; done
  wait
  rm -rf "$directory"
}
trap cleanup EXIT
[ $# = 2 ] || ln -s "$(realpath "$3")" "$directory/build"
cd "$directory"
# Uses its own loopback address, so that other tests can use the page's ports.
host=127.9.$(($$ / 250 % 250)).$(($$ % 250 + 1))
# shellcheck disable=SC2016 # these backquotes are a page's
sed -n '/^```sh$/,/^```$/p' "$page" | sed -e '/^```/d' -e "s/127\.0\.0\.1/$host/g" |
  sed -E 's/^(.*[^ ])  +# ([0-9]+)(,.*)?$/[ "$(\1)" = \2 ]/' >commands
[ -s commands ] || { echo "no commands in $page" >&2; exit 1; }
set -x
# shellcheck source=/dev/null
. ./commands
