#!/bin/sh
# Checks that links to documents and sections resolve, that the evidence of docs/guarantees.md exists, and that the code
# in documents matches its files. In any document, one of these marks ties the next code block to a file:
#   <!-- PATH, kept equal by a test -->            the block is the whole file
#   <!-- PATH, an excerpt checked by a test -->    each line of the block, except "// ...", occurs in the file
# Usage: check_readme.sh SOURCE_DIR
set -eu
cd "$1"

status=0
shown=$(mktemp)
trap 'rm -f "$shown"' EXIT
# Without git, as in a release's archive, the folders that .gitignore names are left out.
documents=$(git ls-files '*.md' 2>/dev/null) || true
[ -n "$documents" ] ||
  documents=$(find . \( -path ./build -o -path ./data -o -path './.*cache' \) -prune -o -name '*.md' -print)

# Prints the code block that follows a mark, and fails if other text comes first.
block_after() { # DOCUMENT LINE
  awk -v mark="$2" '
    NR <= mark || (!inside && /^$/) { next }
    !inside { if (!/^```/) exit; inside = 1; next }
    /^```$/ { closed = 1; exit }
    { print }
    END { exit !closed }' "$1"
}
matches() { # SOURCE KIND
  if [ "$2" = kept ]; then
    diff -u "$1" "$shown"
    return
  fi
  grep -v '^ *// \.\.\.$' "$shown" | while IFS= read -r text; do
    grep -qF -e "$text" "$1" || {
      echo "+$text"
      exit 1
    }
  done
}
for document in $documents; do
  marks=$(awk '/^<!-- [^ ]+, (kept equal|an excerpt checked) by a test -->/ { print NR "," $2 $3 }' "$document")
  for mark in $marks; do
    line=${mark%%,*}
    source=$(echo "$mark" | cut -d , -f 2)
    if ! block_after "$document" "$line" >"$shown" || ! matches "$source" "${mark##*,}"; then
      echo "$document:$line does not show $source as it is" >&2
      status=1
    fi
  done
done

# These programs show how little a block needs.
while read -r source most; do
  lines=$(wc -l <"$source")
  if [ "$lines" -gt "$most" ]; then
    echo "$source has $lines lines, more than $most" >&2
    status=1
  fi
done <<LIMITS
examples/quickstart/quickstart.cpp 25
examples/small/lock_service/locks.hpp 42
examples/small/lock_service/lock_service.cpp 18
examples/small/thermometer/thermometer.cpp 60
examples/small/mirrored_log/mirrored_log.cpp 65
examples/small/tickets/tickets.hpp 60
examples/small/tickets/simulated_tickets.cpp 40
examples/small/three_ways/guest_book.hpp 20
examples/small/ordered_lines/ordered_lines.cpp 115
examples/small/blocks/exchange.hpp 35
examples/small/blocks/ledger.hpp 20
examples/small/blocks/elected_job.hpp 25
examples/small/blocks/one_port.hpp 40
LIMITS

python3 -B tests/docs/check_guarantees.py || status=1

# shellcheck disable=SC2016 # these backquotes are a page's
sed -n 's/^| `\(lockstep[^`]*\.hpp\)` |.*/\1/p' docs/headers.md >"$shown"
if ! sed -n 's/^| @ref \([^ ]*\) .*/\1/p' docs/main_page.dox | diff -u - "$shown"; then
  echo "docs/main_page.dox and docs/headers.md list different headers" >&2
  status=1
fi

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
