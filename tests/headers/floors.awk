# usage: awk -f floors.awk floors.txt HEADER...   (in include/)

function floor_of(path,   prefix, best) {
  best = ""
  for (prefix in floors)
    if (index(path, prefix) == 1 && substr(path, length(prefix) + 1, 1) ~ /^[\/._]?$/ && length(prefix) > length(best))
      best = prefix
  if (best == "") {
    print path ": stands on no floor of floors.txt"
    bad = 1
    return -1
  }
  return floors[best]
}

function folder_of(path,   parts) {
  split(path, parts, "/")
  return parts[2]
}

FILENAME ~ /floors\.txt$/ {
  if ($0 !~ /^(#|$)/) floors[$2] = $1 + 0
  next
}

FNR == 1 { here = floor_of(FILENAME) }

/^[ \t]*#[ \t]*include[ \t]*["<]lockstep/ {
  match($0, /lockstep[^">]*/)
  target = substr($0, RSTART, RLENGTH)
  there = floor_of(target)
  if (there > here) {
    print FILENAME ":" FNR ": floor " here " includes " target " of floor " there
    bad = 1
  }
  # Only the former path of the elector brings a part of Raft along.
  is_other_block = there >= 3 && (target !~ /^lockstep\/election\// || target ~ /\/elector\.hpp$/)
  if (FILENAME ~ /^lockstep\/election\// && FILENAME !~ /\/elector\.hpp$/ && is_other_block) {
    print FILENAME ":" FNR ": election depends on no other block, but includes " target
    bad = 1
  }
  is_former_path = FILENAME ~ /\/(election\/elector|sequencer\/sequencer)\.hpp$/
  is_block = FILENAME ~ /^lockstep\/[a-z]+\// && FILENAME !~ /^lockstep\/(sim|compiled)\//
  is_engine = target ~ /^lockstep\/(raft|sequencer|shipping)[\/.]/
  if (is_block && !is_former_path && (is_engine && folder_of(target) != folder_of(FILENAME) || target ~ /\/(elector|sequencer)\.hpp$/)) {
    print FILENAME ":" FNR ": only an engine includes its own headers, such as " target
    bad = 1
  }
}

/^[ \t]*#[ \t]*include[ \t]*"/ && !/"lockstep[\/.]/ {
  print FILENAME ":" FNR ": include by full path, \"lockstep/...\": " $0
  bad = 1
}

END { exit bad }
