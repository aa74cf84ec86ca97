#!/usr/bin/env bash
# Checks the Debian packages that `./dev package` has built. All but lintian need root and Debian's mirror.
#
#   debian.sh lintian WORK     lintian has no error and no warning
#   debian.sh bootstrap WORK   makes WORK/debian.tar, a minimal Debian 12, for the next two
#   debian.sh clean_root WORK  installs, uses and removes the packages in it (in_clean_root.sh)
#   debian.sh image WORK       builds deploy/Dockerfile on it from the packages, with Buildah, and runs the image
set -euo pipefail
# shellcheck source=tests/package/common.sh
. "$(dirname "$0")/common.sh"

packages=("$source"/build/packages/*.deb)
[ -f "${packages[0]}" ] || skip "there are no packages in build/packages: ./dev package builds them"

# Mounts and processes end with these namespaces.
isolated=(env -u TMPDIR -u CXX unshare --mount --pid --fork --kill-child --mount-proc)

need_program() { command -v "$1" >/dev/null || skip "$1 is not installed"; }

need_root() {
  [ "$(id -u)" = 0 ] || skip "only root can make a clean root"
  need_program mmdebstrap
  grep -qx VERSION_CODENAME=bookworm /etc/os-release || skip "packages that were built here are not for Debian 12"
  "${isolated[@]}" --net true || skip "namespaces are not available"
}

new_scratch() {
  scratch=$(mktemp -d -p /var/tmp) # /tmp may forbid programs and devices
  trap 'rm -rf --one-file-system "$scratch"' EXIT
  chmod 755 "$scratch"
}

check_lintian() {
  need_program lintian
  lintian --allow-root --fail-on error,warning "${packages[@]}"
  echo "lintian finds nothing in ${#packages[@]} packages"
}

check_bootstrap() {
  need_root
  rm -f "$base"
  "${isolated[@]}" mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io --skip=cleanup/apt/lists bookworm "$base"
}

check_clean_root() {
  need_root
  new_scratch
  local root=$scratch from_packages from_source
  tar -C "$root" -xf "$base"
  copy_library "$root/lockstep"
  copy_consumer "$root/consumer"
  install -D -m 644 -t "$root/lockstep/build/packages" "${packages[@]}"
  install -t "$root/usr/local/bin" "$here"/{in_clean_root.sh,systemctl.sh}
  from_packages=$(readme_command "Debian packages")
  from_source=$(readme_command "a prefix")
  # shellcheck disable=SC2016 # for the inner shell
  "${isolated[@]}" sh -c 'mount --bind "$1" "$1" && mount -t proc proc "$1/proc" && exec chroot "$@"' sh "$root" \
    env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 \
    in_clean_root.sh "${from_packages#*sudo }" "$from_source"
}

buildah() {
  "${isolated[@]}" env BUILDAH_ISOLATION=chroot \
    buildah --root "$scratch/images" --runroot "$scratch/run" --storage-driver vfs "$@"
}

check_image() {
  need_root
  type -P buildah >/dev/null || skip "buildah is not installed"
  new_scratch
  local arguments container
  container=$(buildah from scratch)
  buildah add --quiet "$container" "$base" /
  buildah commit --quiet --rm "$container" docker.io/library/debian:12-slim
  read -ra arguments <<<"$(readme_command "an image" docs/building.md)"
  (cd "$source" && buildah build --pull-never --build-context packages=build/packages "${arguments[@]:2}") >"$scratch/log" 2>&1 ||
    fail "$(cat "$scratch/log")"
  container=$(buildah from --pull-never "${arguments[-2]}")
  # shellcheck disable=SC2016 # for the inner shell
  buildah run "$container" -- timeout 120 sh -exc '
    test "$(id -u)" = 10001
    curl --version >/dev/null
    for program in $(dpkg -L lockstep-tools | grep ^/usr/bin/); do $program --version; done
    printf "PUT city Nairobi\nGET city\n" | raft_node --id 1 --listen unix:/data/socket --peer 1=unix:/data/socket' \
    >"$scratch/log" 2>&1 || fail "$(cat "$scratch/log")"
  grep Nairobi "$scratch/log" | grep -v printf || fail "$(cat "$scratch/log")"
}

case $#:${1:-} in
  2:lintian | 2:bootstrap | 2:clean_root | 2:image)
    mkdir -p "$2"
    base=$(realpath "$2")/debian.tar
    "check_$1"
    ;;
  *) fail "usage: $0 lintian|bootstrap|clean_root|image WORK" ;;
esac
