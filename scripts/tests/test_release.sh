#!/bin/sh
# .ci/run runs its jobs' stages. release.sh continues after a failed stage, and repeats those whose inputs have changed.
# Both run in a project whose ./dev only notes its arguments.
set -eu
command -v git >/dev/null || {
  echo "skipped: needs git"
  exit 77
}
scripts=$(cd "$(dirname "$0")/.." && pwd)
project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT
cd "$project"
git init -q
mkdir -p .ci scripts build/tools build/release/bin build/quick/bin tests/support tests/portability include docs debian
echo /build >.gitignore
touch tests/support/long_searches.txt
mkdir tests/mutants
echo 'planted("bug")' >tests/mutants/live_files.mutants
cp "$scripts/release.sh" "$scripts/stages.sh" scripts
cp "$scripts/../.ci/run" .ci
cat >dev <<'END'
#!/bin/sh
echo "$*" >>build/calls
[ "$1" != "${EDITS:-}" ] || echo edited >>include/source
[ "$1" != "${FAILS:-}" ]
END
for program in scripts/brief_ctest.py scripts/units.py tests/portability/fresh_debian.sh build/tools/cmake \
  build/tools/python3 build/quick/bin/sim_run build/quick/bin/simulated_files \
  build/release/bin/sim_run build/release/bin/raft_search build/release/bin/succession_search \
  build/release/bin/simulated_files build/release/bin/simulated_files_mutant; do
  printf '#!/bin/sh\necho seed 2 failed\n' >$program
  chmod +x $program
done
chmod +x dev
PATH=$project/build/tools:$PATH

run() { # STATUS COMMAND...
  wanted=$1
  shift
  : >build/calls
  status=0
  "$@" >build/output 2>&1 || status=$?
  expect "the status of \`$*\`" "$status" "$wanted"
}
release() { # STATUS [ARGUMENT...]
  wanted=$1
  shift
  run "$wanted" scripts/release.sh "$@"
}
expect() { # WHAT FOUND WANTED
  [ "$2" = "$3" ] || {
    echo "$1: \`$2\`, not \`$3\`" >&2
    cat build/output >&2
    exit 1
  }
}
calls() { grep -v '^deps\|^programs' build/calls | paste -s -d , -; }
open_stages() { scripts/release.sh --list | sed -n 's/: open$//p' | xargs; }
begun() { sed -n 's/^=== \([a-z0-9]*\) (begun .*/\1/p' build/output | xargs; }

run 0 .ci/run sanitize test
expect "the stages of two jobs" "$(begun)" 'fuzz quick asan'
run 0 .ci/run
expect "the stages without arguments" "$(begun)" 'docs changes headers fuzz quick'
run 0 .ci/run static tutorial test previous gcc sanitize
expect "the stages of all jobs" "$(begun)" 'docs changes headers tutorial fuzz quick previous syntax gcc asan'
FAILS='test' run 1 .ci/run static tutorial test gcc
expect "the stages up to one that fails" "$(begun)" 'docs changes headers tutorial fuzz quick'
expect "the last line" "$(tail -n 1 build/output | cut -d ' ' -f 1-3)" '=== quick: FAILED'
run 2 .ci/run test release
expect "with an unknown job" "$(calls)" ''

FAILS=links release 1
expect "a run that fails, after CI" "$(calls)" 'test,lint --all,sanitizers,upgrade,histories,links'
release 0 -R chat
expect "the second run" "$(calls)" 'links,soak,boost,arm,macos,portable,package -R chat'
release 0 package --tests-regex chat -VV -j2
expect "with options of ctest" "$(calls)" 'package --tests-regex chat -VV -j2'
expect "after a part of the last stage" "$(open_stages)" package
release 0
expect "after all stages" "$(open_stages)" ''

FAILS=soak release 1 arm soak
expect "named stages" "$(calls)" 'arm,soak'
expect "after a stage that passed before has failed" "$(open_stages)" soak
release 2 arm soap
expect "with an unknown stage" "$(calls)" ''
release 2 arm --lst
expect "with an unknown option" "$(calls)" ''
release 2 -R chat --lst
expect "with an unknown second option" "$(calls)" ''
release 2 -R chat lint
expect "with a stage after an option" "$(calls)" ''
release 2 -Z
expect "with an unknown short option" "$(calls)" ''
release 0 arm -R chat --help
expect "with --help" "$(calls)" ''

EDITS=soak release 0 soak
rm include/source
expect "after an edit during a stage" "$(open_stages)" soak
release 0

opened_by() { # FILE
  touch "$1"
  open_stages
  rm "$1"
}
expect "open after a header" "$(opened_by include/new.hpp | wc -w)" "$(scripts/release.sh --list | wc -l)"
expect "open after a page" "$(opened_by docs/log.md)" 'docs quick package'
expect "open after a page among sources" "$(opened_by tests/README.md)" 'docs quick package'
expect "open after the tutorial" "$(opened_by docs/tutorial.md)" 'docs tutorial quick debian13 package'
expect "open after a file of the packages" "$(opened_by debian/rules)" 'changes headers quick lint debian13 package'

rm -rf .git
release 2 soak
expect "outside a checkout" "$(calls)" ''
