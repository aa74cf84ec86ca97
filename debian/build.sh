#!/bin/sh
# Builds liblockstep-dev and lockstep-tools in OUTPUT_DIR, from a copy of this checkout.
#
#   debian/build.sh OUTPUT_DIR [BUILD_DIR]
#
# With BUILD_DIR, the programs come from that CMake build (target lockstep_tools). Otherwise they are compiled with
# Debian's flags. `apt-get build-dep ./` installs what this needs.
set -eu
if [ $# -lt 1 ] || [ $# -gt 2 ]; then
  echo "usage: $0 OUTPUT_DIR [BUILD_DIR]" >&2
  exit 2
fi
checkout=$(cd "$(dirname "$0")/.." && pwd)
if [ $# = 2 ]; then
  [ -f "$2/CMakeCache.txt" ] || {
    echo "$0: $2 is not a CMake build directory" >&2
    exit 2
  }
  LOCKSTEP_BUILT=$(realpath "$2")
  export LOCKSTEP_BUILT
fi
mkdir -p "$1"
output=$(realpath "$1")

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir "$scratch/lockstep"
tar -C "$checkout" -c CHANGELOG.md CMakeLists.txt LICENSE README.md cmake components debian docs examples \
  include tests/mutants tools |
  tar -C "$scratch/lockstep" -x
(cd "$scratch/lockstep" && dpkg-buildpackage --build=binary --no-sign ${LOCKSTEP_BUILT:+--no-check-builddeps})

# Older versions go, so that OUTPUT_DIR/*.deb names what was just built.
rm -f "$output"/liblockstep-dev_*.deb "$output"/lockstep-tools_*.deb
mv "$scratch"/liblockstep-dev_*.deb "$scratch"/lockstep-tools_*.deb "$output"
ls "$output"/*.deb
