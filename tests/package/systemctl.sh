#!/usr/bin/env bash
# Stands in for `systemctl enable --now UNIT...` where systemd cannot boot. Runs each unit's ExecStart with its user,
# environment and directories, and waits for its ready: line. It applies no sandbox and restarts nothing.
set -euo pipefail
[ "$1 $2" = "enable --now" ] || {
  echo "systemctl.sh cannot $*" >&2
  exit 1
}
shift 2

setting() { sed -n "s/%i/${unit#*@}/g; s/^$1=//p" "/lib/systemd/system/${unit%@*}@.service"; }

for unit in "$@"; do
  user=$(setting User)
  install -d -o "$user" -g "$user" -m "$(setting StateDirectoryMode)" "/var/lib/$(setting StateDirectory)"
  cd "$(setting WorkingDirectory)"
  mapfile -t environment <"$(setting EnvironmentFile)"
  env "${environment[@]}" setpriv --reuid "$user" --regid "$user" --init-groups --no-new-privs \
    sh -fc "exec $(setting ExecStart)" </dev/null >"/var/log/$unit" 2>&1 &
  until grep -qs '^ready: ' "/var/log/$unit"; do
    kill -0 $! || { cat "/var/log/$unit"; exit 1; }
    sleep 0.1
  done
done
