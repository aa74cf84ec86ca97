# shellcheck shell=bash
# The stages of .ci/run and ./dev release. Both source this file in the checkout's root.

# In the order in which they run. .ci/run runs the jobs `static` and `test`, or those that it is given, but never the
# job `release`. A stage's inputs are the build's own files, and the paths that it names; pages count only where a name
# ends with .md.
code='include components examples tools tests'
table="
  docs        static    $code docs template bench clients *.md
  changes     static    $code docs template bench clients conan vcpkg debian deploy scripts .ci .clang-format .clang-tidy
  headers     static    $code docs template clients conan vcpkg debian deploy README.md CHANGELOG.md
  tutorial    tutorial  $code template docs/tutorial.md docs/machines.md docs/backups.md template/README.md
  fuzz        test      include examples tests/fuzz tests/support
  quick       test      . *.md
  previous    previous  $code
  syntax      gcc       $code bench
  gcc         gcc       $code clients deploy scripts
  asan        sanitize  $code
  lint        release   $code docs template bench clients conan vcpkg debian deploy scripts .ci .clang-format .clang-tidy
  tests       release   $code bench clients deploy scripts
  sanitizers  release   $code
  upgrade     release   $code
  histories   release   include components examples tools tests/histories
  links       release   include components examples tools tests/links tests/support
  soak        release   include components examples tools tests/links
  boost       release   $code clients
  arm         release   $code clients
  macos       release   include components examples template tests/portability
  portable    release   $code clients
  searches    release   $code
  assertions  release   $code
  seeds       release   $code
  mutants     release   $code
  debian13    release   . README.md docs/tutorial.md docs/machines.md docs/backups.md template/README.md
  package     release   . *.md
"
build_files='CMakeLists.txt CMakePresets.json pyproject.toml cmake dev scripts/stages.sh scripts/*.py tests/CMakeLists.txt tests/mutants'

unset CXX # the stages choose their compilers
export PATH=$PWD/build/venv/bin:$PATH # as in ./dev
export LOCKSTEP_WERROR=ON
export CMAKE_BUILD_PARALLEL_LEVEL=${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}
export CTEST_PARALLEL_LEVEL=${CTEST_PARALLEL_LEVEL:-$((4 * CMAKE_BUILD_PARALLEL_LEVEL))}
bin=build/release/bin

# --- The jobs' stages ---------------------------------------------------------------------------------------------
# build_NAME, if it exists, is the part of stage_NAME that may run beside earlier stages.

stage_docs() { ./dev docs; }

stage_changes() { ./dev lint; }

# Of what only a release builds: the benchmarks, and the scenarios with the mutants' hooks.
stage_syntax() {
  cmake --preset gcc -B build/syntax >/dev/null
  scripts/units.py parse build/syntax build/syntax/joined/sim_run.{blocks,engines,life,raft}.cpp bench
}

stage_headers() {
  cmake --preset release >/dev/null
  local checks='pure|floors|moved|asio_version|flavor|boost|mixed_flavors|value_errors[.].*|near_misses[.]g.*'
  checks+='|g[+][+][.]libstdc[+][+][.]c[+][+]20' # the tests are C++23, so they let pass what C++20 lacks
  scripts/brief_ctest.py --preset checks --tests-regex "^(headers[.]($checks)|package[.](find_package|template_fetched|versions|sources))\$"
}

stage_tutorial() { python3 -B tests/docs/follow_tutorial.py; }

stage_quick() { ./dev test; } # the README's command

stage_previous() { ./dev upgrade --last; }

build_gcc() {
  cmake --preset gcc >/dev/null
  cmake --build --preset gcc
}
stage_gcc() { scripts/brief_ctest.py --preset gcc; }

stage_fuzz() { FUZZ_SEED=1 ./dev fuzz "${FUZZ_SECONDS:-30}"; }

# The blocks that own buffers, files and sockets, and what runs the coroutines of all others.
sanitized=(async base env frame log rpc tls cancellation scenarios)
build_asan() {
  cmake --preset asan >/dev/null
  cmake --build --preset asan --target "${sanitized[@]/#/lockstep_part_}"
}
stage_asan() { ./dev sanitizers "${sanitized[@]}"; }

# --- The release's stages -------------------------------------------------------------------------------------------
# One without a function is the command of ./dev with its name.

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
      lifetime | lifetime_shipping | lifetime_sequencer) continue ;; # ./dev test runs more of their seeds
      engine_*) seeds=20 ;;
      *) seeds=80 ;;
    esac
    build/quick/bin/sim_run --scenario "$scenario" --from 21 --seeds "$seeds"
  done
  build/quick/bin/simulated_files 160 41
}

stage_seeds() {
  ./dev programs sim_run simulated_files
  $bin/simulated_files 2000 201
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
  bugs=$(sed -n 's/.*planted("\([^"]*\)").*/\1/p' tests/mutants/live_files.mutants)
  for bug in $bugs; do
    printf '%s: ' "$bug"
    # The real program passes these seeds.
    { LOCKSTEP_MUTANT=$bug $bin/simulated_files_mutant 2200 || true; } | grep '^seed [0-9]* failed'
  done
}

stage_debian13() { tests/portability/fresh_debian.sh trixie; }

stage_package() { LOCKSTEP_BIG_TESTS=1 ./dev package "$@"; } # adds the statically linked chat

# --- Running them ---------------------------------------------------------------------------------------------------

stages_of() { awk -v jobs="^($1)\$" '$2 ~ jobs && NF { print $1 }' <<<"$table"; } # REGEX OF JOBS

hash_of_inputs() { # STAGE
  local names name sources=() pages=()
  read -ra names <<<"$build_files $(awk -v stage="$1" '$1 == stage { $1 = $2 = ""; print }' <<<"$table")"
  for name in "${names[@]}"; do
    case $name in *.md) pages+=("$name") ;; *) sources+=("$name") ;; esac
  done
  {
    git ls-files -z --cached --others --exclude-standard -- "${sources[@]}" ':!*.md'
    [ ${#pages[@]} = 0 ] || git ls-files -z --cached --others --exclude-standard -- "${pages[@]}"
  } | sort -z | { xargs -0 sha256sum 2>/dev/null || true; } | sha256sum
}

has_passed() { [ "$(cat "build/passed/$1" 2>/dev/null)" = "$(hash_of_inputs "$1")" ]; } # STAGE

is_defined() { declare -F "$1" >/dev/null; }

# Waits for a build of that stage that .ci/run has begun ahead. After that one, this one has nothing to do, or fails too.
build_once() ( # STAGE
  exec 9>"build/$1.lock"
  flock 9
  "build_$1" 9>&-
)

# Ends the script if the stage fails. Otherwise notes in build/passed which inputs it has passed, unless they have
# changed meanwhile, or arguments may have left out checks.
run_stage() { # STAGE [ARGUMENT...]
  local stage=$1 inputs
  shift
  inputs=$(hash_of_inputs "$stage")
  echo "=== $stage (begun after $((SECONDS / 60)) min $((SECONDS % 60)) s)"
  mkdir -p build/passed
  rm -f "build/passed/$stage"
  if is_defined "build_$stage"; then build_once "$stage"; fi
  if is_defined "stage_$stage"; then "stage_$stage" "$@"; else ./dev "$stage"; fi
  if [ $# = 0 ] && [ "$(hash_of_inputs "$stage")" = "$inputs" ]; then echo "$inputs" >"build/passed/$stage"; fi
}
