#!/usr/bin/env bash
# Runs scenarios.py in network, mount and process namespaces of its own: it reaches nothing outside, clashes with no
# other run, and leaves no process behind.
#   run.sh BIN_DIR SYSTEM [--only compose|kubernetes] [--root DIR]
set -euo pipefail
# shellcheck source=tests/support/verdicts.sh
. "$(dirname "$0")/../support/verdicts.sh"
isolated=(unshare --net --mount --pid --kill-child --mount-proc)

[ "$(id -u)" = 0 ] || skip "only root can run programs as another user"
for each in ip:iproute2 bwrap:bubblewrap dnsmasq:dnsmasq-base curl:curl openssl:openssl; do
  command -v "${each%:*}" >/dev/null || skip "${each%:*} is missing (Debian: ${each#*:})"
done
"${isolated[@]}" ip link add name probe type bridge || skip "this machine allows no namespaces with a bridge"
python3 -c 'import yaml' 2>/dev/null || skip "PyYAML is missing: ./dev package installs it"
exec "${isolated[@]}" python3 -B -u "$(dirname "$0")/scenarios.py" "$@"
