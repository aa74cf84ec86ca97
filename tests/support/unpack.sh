#!/bin/sh
# Unpacks Debian's packages into DIR, once. It is for those that cannot be installed without changing the machine:
# another architecture's, and Boost 1.81, which would remove the default Boost and all that depends on that.
# Usage: unpack.sh DIR ARCHITECTURE PACKAGE...
set -eu
directory=$1
architecture=$2
shift 2
mkdir -p "$directory"
cd "$directory"
exec 9>lock
flock 9
[ ! -f complete ] || exit 0
mkdir -p apt/lists/partial
cd apt
for step in update "download $*"; do
  # shellcheck disable=SC2086
  apt-get -qq -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture" \
    -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD" -o Dir::State::status=/dev/null \
    -o "APT::Sandbox::User=$(id -un)" $step >&2
done
for package in ./*.deb; do dpkg-deb --extract "$package" ..; done
cd ..
for each in usr/include/*-linux-gnu; do [ ! -d "$each" ] || cp -r "$each"/* usr/include; done
rm -rf apt
touch complete
