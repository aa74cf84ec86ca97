#!/bin/sh
# The slow checks that CI leaves out, for `./dev release [STAGE...] [ARG...]`. The ARGs go to ./dev package.
#
# Together they take hours. So each stage notes in build/passed which sources it has passed, and a run without a STAGE
# skips the stages that have passed the present ones.
set -eu
cd "$(dirname "$0")/.."
[ -e .git ] || {
  echo "dev: a release is checked in a git checkout, which tells the sources from other files" >&2
  exit 2
}

stages='lint tests sanitizers upgrade histories links soak boost arm macos portable searches assertions seeds mutants
  package'
bin=build/release/bin

stage_lint() { ./dev lint --all; }

stage_tests() {
  cmake --preset release
  cmake --build --preset release
  LOCKSTEP_SHARE=1 scripts/brief_ctest.py --preset release \
    --exclude-regex "$(paste -s -d '|' tests/support/long_searches.txt)"
}

stage_searches() {
  ./dev programs raft_search succession_search
  $bin/succession_search 2 2 1
  $bin/raft_search --events 3
  $bin/raft_search --events 3 --mutants
}

# The seeds after those of ./dev test, in its build.
stage_assertions() {
  cmake --preset quick
  cmake --build --preset quick --target sim_run simulated_files
  scenarios=$(build/quick/bin/sim_run --list)
  for scenario in $(echo "$scenarios" | cut -d ' ' -f 1); do
    case $scenario in
      canary) continue ;; # it fails on purpose
      lifetime | lifetime_shipping | lifetime_sequencer | engine_*) seeds=20 ;;
      *) seeds=80 ;;
    esac
    build/quick/bin/sim_run --scenario "$scenario" --from 21 --seeds "$seeds"
  done
  build/quick/bin/simulated_files 160 41
}

stage_seeds() {
  ./dev programs sim_run
  $bin/sim_run --scenario all --from 101 --seeds "${SIM_SEEDS:-250}"
  # Raft has more to go wrong: whole nodes with their disks, and its cores alone, which are quick.
  $bin/sim_run --scenario raft --from 100001 --seeds "${RAFT_SEEDS:-200}"
  $bin/sim_run --scenario raft_core --from 100001 --seeds "${RAFT_CORE_SEEDS:-5000}"
  for scenario in raft_sessions raft_files; do
    $bin/sim_run --scenario $scenario --from 100001 --seeds 3000
  done
}

stage_mutants() {
  ./dev programs sim_run simulated_files_mutant
  $bin/sim_run --mutants --seeds 10000 --ranges 1
  { $bin/simulated_files_mutant 200 || true; } | grep '^seed [0-9]* failed' # the real one passes these seeds
}

run_stage() { # STAGE [ARG...]
  case $1 in
    lint | tests | searches | assertions | seeds | mutants) "stage_$1" ;;
    package) LOCKSTEP_BIG_TESTS=1 ./dev "$@" ;; # adds the statically linked chat
    *) ./dev "$1" ;;
  esac
}

hash_of_sources() {
  git ls-files -z --cached --others --exclude-standard | sort -z | { xargs -0 sha256sum 2>/dev/null || true; } | sha256sum
}

has_passed() { [ "$(cat "build/passed/$1" 2>/dev/null)" = "$sources" ]; }

usage() {
  echo "usage: ./dev release [STAGE...] [--list | --no-checks | OPTION OF CTEST...]"
  echo "The stages are $(echo "$stages" | xargs)."
}

refuse() { # WHAT
  echo "dev: no $1" >&2
  usage >&2
  exit 2
}

# Only the last stage reads the options, hours later, and ctest ignores those that it does not know.
check_options() {
  [ "$*" != --no-checks ] || return 0
  may_be_value=
  for option in "$@"; do
    case $option in
      -j[0-9]*) may_be_value= ;;
      -*)
        ctest --help | grep -oE -- '(^  |, ?)-[-A-Za-z]+' | tr -d ' ,' | grep -xF -- "${option%%=*}" >/dev/null ||
          refuse "option \`$option\` of ctest"
        may_be_value=yes
        ;;
      *)
        [ -n "$may_be_value" ] || refuse "stage may follow an option: \`$option\`"
        may_be_value=
        ;;
    esac
  done
}

chosen=
while [ $# != 0 ] && [ "${1#-}" = "$1" ]; do
  echo "$stages" | xargs -n 1 | grep -xF -- "$1" >/dev/null || refuse "stage \`$1\`"
  chosen="$chosen $1"
  shift
done
for option in "$@"; do
  [ "$option" = -h ] || [ "$option" = --help ] || continue
  usage
  exit 0
done
sources=$(hash_of_sources)
if [ "${1:-}" = --list ]; then
  for stage in $stages; do
    if has_passed "$stage"; then echo "$stage: passed"; else echo "$stage: open"; fi
  done
  exit 0
fi

./dev deps
check_options "$@"
mkdir -p build/passed
for stage in ${chosen:-$stages}; do
  if [ -z "$chosen" ] && has_passed "$stage"; then
    echo "=== $stage: has passed these sources"
    continue
  fi
  echo "=== $stage"
  rm -f "build/passed/$stage"
  began=$(date +%s)
  run_stage "$stage" "$@"
  echo "=== $stage: passed after $(($(date +%s) - began)) s"
  if [ "$stage" = package ] && [ $# != 0 ]; then continue; fi # they may have left out checks
  [ "$(hash_of_sources)" != "$sources" ] || echo "$sources" >"build/passed/$stage"
done
