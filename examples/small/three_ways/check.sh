#!/bin/sh
# The page shows the table that the program prints.
# Usage: check.sh THREE_WAYS PAGE
set -eu
printed=$("$1")
shown=$(sed -n '/^| way | the leader crashes/,/^$/p' "$2")
[ "$printed" = "$shown" ] || {
  printf '%s does not show:\n%s\n' "$2" "$printed" >&2
  exit 1
}
