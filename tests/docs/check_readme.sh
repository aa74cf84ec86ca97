#!/bin/sh
# Checks that the sources shown in documents match the files that are compiled, and that links to documents and sections
# resolve.
# Usage: check_readme.sh SOURCE_DIR
set -eu
cd "$1"

status=0
shown=$(mktemp)
trap 'rm -f "$shown"' EXIT
shows() { # DOCUMENT SOURCE MOST_LINES
  awk -v mark="<!-- $2, kept equal by a test -->" '
    $0 == mark { found = 1 }
    found && /^```cpp$/ { inside = 1; next }
    inside && /^```$/ { exit }
    inside' "$1" >"$shown"
  if ! diff -u "$2" "$shown"; then
    echo "$1 does not show $2 as it is" >&2
    status=1
  fi
  lines=$(wc -l <"$shown")
  if [ "$lines" -gt "$3" ]; then
    echo "$2 has $lines lines, more than $3" >&2
    status=1
  fi
}
shows README.md examples/quickstart/quickstart.cpp 25
shows README.md examples/lock_service/locks.hpp 42
shows README.md examples/lock_service/lock_service.cpp 18
shows docs/rpc.md examples/thermometer/thermometer.cpp 60
shows docs/catchup.md examples/mirrored_log/mirrored_log.cpp 65
shows docs/simulation.md examples/tickets/tickets.hpp 60
shows docs/simulation.md examples/tickets/simulated_tickets.cpp 40
shows docs/shipping.md examples/three_ways/guest_book.hpp 20
shows docs/sequencer.md examples/ordered_lines/ordered_lines.cpp 115
shows docs/sequencer.md examples/blocks/exchange.hpp 35
shows docs/log.md examples/blocks/ledger.hpp 20
shows docs/election.md examples/blocks/elected_job.hpp 25
shows docs/embedding.md examples/blocks/one_port.hpp 40

# Documents say that this state machine takes less than 150 lines.
lines=$(wc -l <examples/kit/kv/kv.hpp)
if [ "$lines" -ge 150 ]; then
  echo "examples/kit/kv/kv.hpp has $lines lines, not less than 150" >&2
  status=1
fi

# Prints the anchors of DOCUMENT's sections.
sections() {
  awk '/^```/ { code = !code } !code && /^#/' "$1" | tr '[:upper:]' '[:lower:]' |
    sed 's/^#* //; s/[^a-z0-9 _-]//g; s/ /-/g'
}
# Without git, as in a release's archive, the folders that .gitignore names are left out.
documents=$(git ls-files '*.md' 2>/dev/null) || true
[ -n "$documents" ] ||
  documents=$(find . \( -path ./build -o -path ./data -o -path './.*cache' \) -prune -o -name '*.md' -print)
for document in $documents; do
  # Links contain no spaces. Code blocks are skipped, because a lambda looks like a link.
  # shellcheck disable=SC2013
  for link in $(awk '/^```/ { code = !code } !code' "$document" | grep -o ']([^):]*)' | sed 's/^](//; s/)$//'); do
    target=$document
    [ -z "${link%%#*}" ] || target=$(dirname "$document")/${link%%#*}
    if [ ! -e "$target" ]; then
      echo "$document links to $link, which does not exist" >&2
      status=1
    elif [ "$link" != "${link#*#}" ] && [ -f "$target" ] && ! sections "$target" | grep -qxF -e "${link#*#}"; then
      echo "$document links to $link: there is no such section" >&2
      status=1
    fi
  done
done
exit $status
