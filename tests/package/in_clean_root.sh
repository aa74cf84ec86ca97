#!/usr/bin/env bash
# Runs in the root that debian.sh has made, which has the library's source in /lockstep and a project in /consumer.
#
#   in_clean_root.sh INSTALL_PACKAGES INSTALL_FROM_SOURCE    the README's two commands
set -euo pipefail

fail() {
  echo "FAILED: $*" >&2
  exit 1
}
quietly() {
  "$@" >/var/log/last 2>&1 || {
    cat /var/log/last
    fail "$*"
  }
}
export DEBIAN_FRONTEND=noninteractive
echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/test
cd /lockstep

echo "== install"
quietly bash -ec "$1"
version=$(dpkg-query -W -f '${Version}' lockstep-tools)
for program in $(dpkg -L lockstep-tools | sed -n 's|^/usr/bin/||p'); do
  "$program" --version | grep -F "(lockstep $version)" || fail "$program is not of version $version"
  [ -s "/usr/share/man/man1/$program.1.gz" ] || fail "$program has no man page"
done
zgrep -qF '\-\-replication\-port' /usr/share/man/man1/cityhall.1.gz || fail "a man page lacks the options of a command"

echo "== a program of the user's replicates"
quietly apt-get install g++ cmake make iproute2
quietly cmake -S /consumer -B /consumer/build -DLOCKSTEP_VIA=find_package
quietly cmake --build /consumer/build --target lock_service mutants
/consumer/build/mutants || fail "LOCKSTEP_MUTANTS has no effect"
/consumer/replicates.sh /consumer/build/lock_service

echo "== the commands of debian.md, with systemctl.sh in place of systemd"
# shellcheck disable=SC2016 # these backquotes are a page's
sed -n '/^```sh$/,/^```$/p' /usr/share/doc/lockstep-tools/debian.md | sed '/^```/d; /apt install/d; s/sudo //' >/root/page
ln -s systemctl.sh /usr/local/bin/systemctl
quietly unshare --net --pid --fork --mount-proc bash -c 'ip link set lo up && exec bash -ex /root/page'
for unit in /lib/systemd/system/lockstep-*@.service; do
  system=${unit##*/lockstep-}
  find /var/lib/lockstep/"${system%@*}"-* -type f -user _lockstep | grep -c . >/dev/null || fail "$unit stored nothing"
done

echo "== systemd accepts the units"
rm /usr/local/bin/systemctl
quietly apt-get install systemd
for unit in /lib/systemd/system/lockstep-*@.service; do
  quietly systemd-analyze verify --man=no "$(basename "${unit/@/@1}")"
  [ ! -s /var/log/last ] || fail "$(cat /var/log/last)"
done

echo "== remove"
data=$(find /var/lib/lockstep -type f -exec cksum {} + | sort)
quietly systemctl enable lockstep-raft@1
quietly apt-get purge liblockstep-dev lockstep-tools
left=$(find /usr /etc/systemd -ipath '*lockstep*' -o -name 'raft_node*')
[ -z "$left" ] || fail "a purge leaves $left"
[ "$(find /var/lib/lockstep -type f -exec cksum {} + | sort)" = "$data" ] || fail "a purge changes the data"

echo "== from source, with Asio and xxHash alone"
quietly bash -ec "$2"
for part in tests examples benchmarks; do
  grep "The $part are skipped: they need " /var/log/last || fail "no message says that the $part are skipped"
done
quietly cmake -S /consumer -B /consumer/from_prefix -DLOCKSTEP_VIA=find_package -DCMAKE_PREFIX_PATH=/root/.local
quietly cmake --build /consumer/from_prefix --target mutants
/consumer/from_prefix/mutants
