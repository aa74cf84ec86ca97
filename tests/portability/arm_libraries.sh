#!/bin/sh
# Unpacks Debian's GoogleTest and OpenSSL for ARM into DIR, without adding that architecture to this machine.
# Usage: arm_libraries.sh DIR
set -eu
[ ! -f "$1/done" ] || exit 0
mkdir -p "$1/apt/lists/partial"
cd "$1/apt"
for step in update 'download libgtest-dev libgmock-dev libssl-dev libssl3'; do
  # shellcheck disable=SC2086
  apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o "Dir::State::Lists=$PWD/lists" \
    -o "Dir::Cache=$PWD" -o Dir::State::status=/dev/null -o "APT::Sandbox::User=$(id -un)" $step
done
for package in ./*.deb; do dpkg-deb --extract "$package" ..; done
cd ..
# What does not depend on the processor is taken from this machine.
cp -r usr/include/aarch64-linux-gnu/openssl usr/include
rm -rf apt
touch "done"
