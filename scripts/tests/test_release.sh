#!/bin/sh
# release.sh continues after a failed stage, and repeats all stages after a change. It runs in a project whose ./dev
# only notes its arguments.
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
mkdir -p scripts build/tools build/release/bin build/quick/bin tests/support
echo /build >.gitignore
touch tests/support/long_searches.txt
cp "$scripts/release.sh" scripts
cat >dev <<'END'
#!/bin/sh
echo "$*" >>build/calls
[ "$1" != "${EDITS:-}" ] || echo edited >>source
[ "$1" != "${FAILS:-}" ]
END
for program in scripts/brief_ctest.py build/tools/cmake build/quick/bin/sim_run build/quick/bin/simulated_files \
  build/release/bin/sim_run build/release/bin/raft_search build/release/bin/succession_search \
  build/release/bin/simulated_files_mutant; do
  printf '#!/bin/sh\necho seed 2 failed\n' >$program
  chmod +x $program
done
chmod +x dev
PATH=$project/build/tools:$PATH

release() { # STATUS [ARGUMENT...]
  wanted=$1
  shift
  : >build/calls
  status=0
  scripts/release.sh "$@" >build/output 2>&1 || status=$?
  expect "the status of \`$*\`" "$status" "$wanted"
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

FAILS=links release 1
expect "a run that fails" "$(calls)" 'lint --all,sanitizers,upgrade,histories,links'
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
rm source
expect "after an edit during a stage" "$(open_stages)" soak
touch source
expect "open stages after a change" "$(open_stages | wc -w)" "$(scripts/release.sh --list | wc -l)"

rm -rf .git
release 2 soak
expect "outside a checkout" "$(calls)" ''
