# shellcheck shell=bash
# What the packaging tests share. Sets `here` and `source`.

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source=$(cd "$here/../.." && pwd)

# shellcheck source=tests/support/verdicts.sh
. "$here/../support/verdicts.sh"

# Prints the README's command that ends with the comment WAY.
readme_command() { # WAY
  sed -n "s/ *# $1\$//p" "$source/README.md" | grep . || fail "README.md has no command for: $1"
}

# Copies what a user gets with a release, less the tests and programs.
copy_library() { # DIRECTORY
  mkdir -p "$1"
  tar -C "$source" -c CMakeLists.txt LICENSE cmake components include tests/mutants | tar -C "$1" -x
}

# Copies the project that uses lockstep, with the README's programs.
copy_consumer() { # DIRECTORY
  mkdir -p "$1"
  cp "$here"/consumer/* "$source"/examples/quickstart/quickstart.cpp \
    "$source"/examples/lock_service/{lock_service.cpp,locks.hpp} "$source"/examples/ordered_lines/ordered_lines.cpp "$1"
}
