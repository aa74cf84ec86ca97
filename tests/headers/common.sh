# What the checks in this folder share. They source it.
# shellcheck shell=bash

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
include=$(cd "$here/../../include" && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# shellcheck source=tests/support/verdicts.sh
. "$here/../support/verdicts.sh"

# Sets `compile` to the compiler with the warnings, and with the definitions that CMake's target gives it.
use_compiler() { # COMPILER [FLAG...]
  command -v "$1" >/dev/null || skip "$1 is not installed"
  compile=("$@" -Wall -Wextra -Wpedantic -Wconversion -Wshadow -Werror -I "$include" -DASIO_STANDALONE -pthread)
  if is_clang "$1"; then compile+=(-DASIO_HAS_CO_AWAIT=1 -DASIO_HAS_STD_COROUTINE=1); fi
}

is_clang() { [[ $("$1" --version) == *clang* ]]; }

# Prints each error and the rest of its message as one line. Both compilers print the type in or after the error's line.
errors_in_lines() { # <UNIT
  { "${compile[@]}" - 2>&1 || true; } |
    awk '/error: / { printf "%s%s", count++ ? "\n" : "", $0 } /evaluates to false/ { printf " %s", $0 } END { print "" }'
}

moved() { grep -v '^#' "$here/moved.txt"; }

# The headers that do more than forward, one a line, relative to include/.
headers() {
  (cd "$include" && find . -name '*.hpp' -type f | sed 's|^\./||' | LC_ALL=C sort) |
    grep -vxFf <(moved | cut -d ' ' -f 1)
}

# Prints an #include for each header that any number of a program's units may include.
include_everything() {
  headers | grep -vxE 'lockstep/(.*compiled.*|sim/guard|sim/detail/extern_blocks)\.hpp' | sed 's/.*/#include "&"/'
}
