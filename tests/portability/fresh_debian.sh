#!/usr/bin/env bash
# A new user's first hour on a minimal Debian, with that system's clang and libraries. Needs root, Debian's mirror, and
# micromamba, which brings the g++, CMake and Python that lockstep requires from conda-forge.
#
#   fresh_debian.sh SUITE [PART...]    SUITE is bookworm (12) or trixie (13)
#
# The parts are `readme`, its two commands and the Debian packages, and `tutorial`. Each starts on a new system, as a
# user with sudo, in a clone of this checkout's files. A warning of a compiler or of CMake fails the part at its end.
# build/fresh/SUITE keeps the output, and the compiler's cache for the next run.
set -euo pipefail
# shellcheck source=tests/package/common.sh
. "$(dirname "$0")/../package/common.sh"

usage="usage: $0 bookworm|trixie [readme] [tutorial]"
[[ ${1:-} =~ ^(bookworm|trixie)$ ]] || fail "$usage"
suite=$1
shift
[ $# != 0 ] || set -- readme tutorial
for part in "$@"; do [[ $part =~ ^(readme|tutorial)$ ]] || fail "$usage"; done
[ "$(id -u)" = 0 ] || fail "only root can make a system's root"
command -v mmdebstrap >/dev/null || fail "mmdebstrap is missing: ./dev deps installs it"
command -v micromamba >/dev/null || fail "micromamba is missing"

# Mounts and processes end with these namespaces.
isolated=(env -u TMPDIR unshare --mount --pid --fork --kill-child --mount-proc)
kept=$source/build/fresh/$suite
home=/home/reader
scratch=$(mktemp -d -p /var/tmp) # /tmp may forbid programs and devices
trap 'rm -rf --one-file-system "$scratch"' EXIT
chmod 755 "$scratch"
root=$scratch/root

# Not chroot, below which the tests could make no user namespaces.
as_reader() { # COMMAND
  echo "\$ $1"
  # shellcheck disable=SC2016 # for the inner shell
  "${isolated[@]}" sh -ec '
    mount --bind "$1" "$1" && cd "$1"
    mount -t proc proc proc && mount --rbind /dev dev && mount --rbind /sys sys && mount --bind "$2" ".$3/.cache"
    pivot_root . mnt && umount -l /mnt
    exec setpriv --reuid reader --regid reader --init-groups \
      env -i -C "$3" HOME="$3" PATH=/usr/local/bin:/usr/bin:/bin LANG=C.UTF-8 bash -ec "$4"' \
    sh "$root" "$kept/cache" "$home" "$1" </dev/null
}

# As a reader would have them in PATH. conda-forge's g++ would otherwise not look at Debian's libraries.
install_tools() {
  local compiler
  micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$root/opt/tools" \
    --relocate-prefix /opt/tools gxx=16 cmake=4.4 python=3.15
  ln -s /opt/tools/bin/{cmake,ctest,python3} "$root/usr/local/bin"
  for compiler in g++ c++; do
    printf '#!/bin/sh\nexec /opt/tools/bin/g++ --sysroot=/ -Wl,-rpath,/opt/tools/lib "$@"\n' >"$root/usr/local/bin/$compiler"
    chmod +x "$root/usr/local/bin/$compiler"
  done
}

new_system() {
  rm -rf --one-file-system "$root"
  mkdir "$root"
  tar -C "$root" -xf "$scratch/system.tar"
  install_tools
  chroot "$root" useradd --create-home reader
  echo 'reader ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/reader"
  echo 'APT::Get::Assume-Yes "true";' >"$root/etc/apt/apt.conf.d/reader" # the reader's answer
  printf '127.0.0.1 localhost %s\n' "$(hostname)" >"$root/etc/hosts"
  mkdir -p "$kept/cache" "$root$home"/{.cache,lockstep}
  (cd "$source" && git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -cT -) |
    tar -C "$root$home/lockstep" -x
  chown -R --reference="$root$home" "$root$home" "$kept/cache"
  as_reader 'cd lockstep; git init -qb main; git add .; git -c user.name=r -c user.email=r@r.invalid commit -qm files'
}

part_readme() {
  local commands command
  # shellcheck disable=SC2016 # these backquotes are a page's
  commands=$(sed -n '/^```sh$/,/^```$/ { /^\.\/dev /p; /^```$/q }' "$source/README.md")
  [ "$(wc -l <<<"$commands")" = 2 ] || fail "the README does not begin with two commands"
  commands+=$'\n'$(readme_command "Debian packages")
  while read -r command; do as_reader "cd lockstep; $command"; done <<<"$commands"
  # shellcheck disable=SC2016 # for the inner shell
  as_reader 'for program in $(dpkg -L lockstep-tools | grep ^/usr/bin/); do $program --version; done'
  as_reader 'g++ -std=c++20 lockstep/examples/quickstart/quickstart.cpp -o quickstart; ./quickstart | grep "hello, log"'
}

part_tutorial() {
  as_reader 'sudo apt-get update -qq'
  as_reader 'python3 -B lockstep/tests/docs/follow_tutorial.py'
}

"${isolated[@]}" mmdebstrap --quiet --variant=minbase --include=git,sudo,libc6-dev,binutils --dpkgopt=force-unsafe-io "$suite" \
  "$scratch/system.tar"
for part in "$@"; do
  new_system
  "part_$part" 2>&1 | tee "$kept/$part.log"
  if grep -E '^[^ ]+:[0-9]+:[0-9]+: warning: |^CMake Warning' "$kept/$part.log"; then fail "$part has these warnings"; fi
done
echo "$* passed on Debian $suite"
