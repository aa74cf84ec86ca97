#!/bin/sh
# No example or tool includes another, and each system is assembled by one short file, which its README names first.
# Usage: check_examples.sh SOURCE_DIR
set -eu
cd "$1/examples"

status=0
others=$(basename -a ./*/ small/*/ ../tools/*/ | tr '\n' '|')
for folder in */ small/*/ ../tools/*/; do
  [ "$folder" != small/ ] || continue
  grep -rE --include='*.?pp' "^#include [<\"](\.\./)*(${others%|})/" "$folder" |
    grep -vE "#include [<\"](kit/|$folder)" && status=1
done

for file in chat/node.cpp cityhall/node.hpp live_files/replica.cpp prkdb/replication_manager.cpp \
  raft_replication/replica.cpp; do
  first=$(sed -n '/^## How it works/,$p' "${file%/*}/README.md" | grep -o ']([^)]*)' | head -n 1)
  [ "$first" = "](${file#*/})" ] && [ "$(wc -l <"$file")" -le 150 ] && continue
  echo "$file must have at most 150 lines, and be the first link of 'How it works'" >&2
  status=1
done
exit $status
