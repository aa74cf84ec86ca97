# shellcheck shell=bash
# What the packaging tests share. Sets `here` and `source`.

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source=$(cd "$here/../.." && pwd)

# shellcheck source=tests/support/verdicts.sh
. "$here/../support/verdicts.sh"

# Prints the command that ends with the comment WAY, from the README or another page.
readme_command() { # WAY [PAGE]
  local page=${2:-README.md}
  sed -n "s/ *# $1\$//p" "$source/$page" | grep . || fail "$page has no command for: $1"
}

# Runs a page's command in the environment that tests/docs/reader.py describes.
as_reader() { # HOME COMMAND
  env -i HOME="$1" PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 bash -ec "$2"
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
    "$source"/examples/small/lock_service/{lock_service.cpp,locks.hpp} \
    "$source"/examples/small/ordered_lines/ordered_lines.cpp "$1"
}
