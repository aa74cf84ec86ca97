#!/usr/bin/env bash
# What ./dev does on other systems. Stand-ins for uname, apt and the tools describe the system, and note what is run.
set -euo pipefail
source=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/support/verdicts.sh
. "$source/tests/support/verdicts.sh"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
mkdir bin
cp "$source/dev" .

stand_in() { # NAME <SCRIPT
  { echo '#!/bin/sh' && cat; } >"bin/$1"
  chmod +x "bin/$1"
}
stand_in uname <<'END'
echo "${SYSTEM:-Linux}"
END
stand_in id <<<'echo 0'
stand_in cmake <<'END'
if [ "$1" = --version ]; then echo "cmake version ${CMAKE:-4.4.0}"; else echo "cmake $*" >>calls; fi
END
stand_in g++ <<'END'
echo "${GCC:-16.1.0}"
END
stand_in python3 <<'END'
echo "Python ${PYTHON:-3.15.0}"
END
stand_in dpkg-query <<'END'
! grep -qw -- "$4" installed || echo 'install ok installed'
END
stand_in apt-cache <<'END'
[ -e lists ] && [ "$2" != "${UNKNOWN:-}" ] || exit 100
if [ "$1" = show ]; then echo "Filename: $2.deb"; else echo "  Candidate: ${ASIO:-1:1.22.1-1}"; fi
END
stand_in apt-get <<'END'
echo "apt-get $*" >>calls
case " $* " in *" ${UNKNOWN:-none} "*) exit 100 ;; esac
if [ "$1" = update ]; then touch lists; else echo "$*" >>installed; fi
END

new_system() {
  rm -f lists
  : >installed
}
dev() { # STATUS ARGUMENT...
  local status=0
  : >calls
  env -u CMAKE_PREFIX_PATH -u CXX PATH="$scratch/bin:$PATH" ./dev "${@:2}" >output 2>&1 || status=$?
  [ "$status" = "$1" ] || fail "./dev ${*:2} exits with $status: $(cat output)"
}
has() { grep -qF -- "$2" "$1" || fail "no \`$2\` in: $(cat "$1")"; } # FILE TEXT
lacks() { ! grep -F -- "$2" "$1" || fail "the $1 have \`$2\`"; }

new_system
for command in demo test programs; do
  SYSTEM=Darwin dev 1 "$command"
  has output docs/platforms.md
  [ ! -s calls ] || fail "on a Mac, $command runs $(cat calls)"
done
SYSTEM=Darwin dev 0 help
dev 2 deps --help
lacks calls apt-get

CMAKE=3.31.6 dev 1 programs
has output 'cmake 3.31.6, and lockstep needs 4.4'
lacks calls install
GCC=14.2.0 dev 1 programs
has output 'g++ 14.2.0, and lockstep needs 16'
PYTHON=3.9.2 dev 1 docs
has output 'python 3.9.2, and lockstep needs 3.15'
if [ ! -f /usr/local/include/asio.hpp ]; then
  ASIO=1:1.18.1-1 dev 1 programs
  has output 'libasio-dev 1.18.1, and lockstep needs 1.22.1'
  lacks calls install
fi

new_system
UNKNOWN=librocksdb-dev CMAKE=4.10.0 ASIO=1:1.30.2-1 dev 0 programs
has output 'offers no package librocksdb-dev'
has installed libasio-dev
has calls 'cmake --build'
UNKNOWN=librocksdb-dev dev 0 programs
lacks calls apt-get
