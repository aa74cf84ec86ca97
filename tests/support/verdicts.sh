# shellcheck shell=bash
# How a shell test ends when it does not pass. ctest takes exit code 77 for a skip.

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

skip() {
  echo "skipped: $*"
  exit 77
}
