#!/usr/bin/env bash
# Consumes lockstep as another project would, and runs the result.
#
#   check.sh install WORK           runs the README's quickstart and its command for a prefix; moves that to WORK/moved
#   check.sh find_package WORK      from WORK/moved; also its versions, its components, and when Asio is missing
#   check.sh pkg_config WORK        from WORK/moved
#   check.sh add_subdirectory WORK  from a source tree, also through FetchContent's OVERRIDE_FIND_PACKAGE
#   check.sh fetch_content WORK     from a git URL, with the lines of docs/building.md
#   check.sh prkdb WORK             PrkDB's example from WORK/moved, with its README's lines
#   check.sh template WORK          a new project against WORK/moved, on Boost.Asio and under shipping
#   check.sh template_fetched WORK  a new project gets lockstep from its clone or archive, never from a build directory
#   check.sh python WORK            installs the Python client from its path, and from a git URL
#
# CXX chooses the compiler (default c++).
set -euo pipefail
# shellcheck source=tests/package/common.sh
. "$(dirname "$0")/common.sh"
export CXX=${CXX:-c++} CMAKE_GENERATOR=Ninja

check_install() {
  local command first=$work/user/.local
  rm -rf "$work/source" "$work/user" "$work/moved"
  # Installs from a temporary copy, because the installed package must not need its source.
  copy_library "$work/source"
  tar -C "$source" -c bench examples tests tools | tar -C "$work/source" -x
  command=$(grep '^g++ ' "$source/README.md")
  (cd "$work/source" && as_reader "$work/user" "$command") | grep -x '1: hello, log' || fail "the quickstart fails"
  command=$(readme_command "a prefix") # debian.sh runs it on a machine that has only Asio and xxHash
  (cd "$work/source" && as_reader "$work/user" "$command") | grep -v Installing:
  # But for the lines that select the hooked copies.
  diff -r -x 'hooked*' -I '^#\(ifndef LOCKSTEP_MUTANTS\|else\|include "lockstep/mutant/hooked/.*\|endif\)$' \
    "$work/source/include" "$first/include" || fail "the installed headers differ from the source's"
  mv "$first" "$work/moved"
  rm -rf "$work/source" "$work/user"
  if grep -rnF -e "$work" "$work/moved"; then
    fail "the installed files name the place where they were built"
  fi
}

new_consumer() { # VIA
  project=$work/$1
  rm -rf "$project"
  copy_consumer "$project"
}

build_consumer() { # TARGETS [CMAKE ARGUMENT...]
  local targets
  read -ra targets <<<"$1"
  shift
  cmake -S "$project" -B "$project/build" -DLOCKSTEP_VIA="${project##*/}" "$@"
  cmake --build "$project/build" --target mutants "${targets[@]}"
  "$project/build/mutants" || fail "LOCKSTEP_MUTANTS has no effect"
}

run_quickstart() { # DIRECTORY
  (cd "$1" && ./quickstart) | grep -x '1: hello, log' || fail "the quickstart does not read its record"
}

check_find_package() {
  new_consumer find_package
  build_consumer "lock_service quickstart compiled_locks ordered_lines" -DCMAKE_PREFIX_PATH="$work/moved"
  grep -q "lockstep_DIR:PATH=$work/moved/" "$project/build/CMakeCache.txt" || fail "another lockstep was found"
  "$project/replicates.sh" "$project/build/lock_service"
  "$project/replicates.sh" "$project/build/compiled_locks"
  "$source/examples/small/ordered_lines/check.sh" "$project/build/ordered_lines"
  if find "$project/build" -name 'sequencer.cpp.o' | grep .; then fail "lockstep::compiled has built the sequencer"; fi
  run_quickstart "$project/build"
  check_requested_versions
  check_missing_dependency
  check_tls_component
}

check_requested_versions() {
  local project=$work/versions
  rm -rf "$project"
  mkdir "$project"
  cat >"$project/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 4.4)
project(versions LANGUAGES CXX)
foreach(version IN ITEMS 0.1 0.1.0 0.2 0.3 0.4 0.5 0.99 1.0)
  find_package(lockstep ${version} QUIET CONFIG)
  if(lockstep_FOUND)
    list(APPEND satisfied ${version})
  endif()
endforeach()
message(STATUS "satisfied: ${satisfied}")
PROJECT
  cmake -S "$project" -B "$project/build" -DCMAKE_PREFIX_PATH="$work/moved" >"$project/log"
  grep -x -e '-- satisfied: 0.1;0.1.0;0.2;0.3;0.4;0.5' "$project/log" || fail "wrong requests are $(grep satisfied "$project/log")"
}

# find_package(lockstep COMPONENTS tls) brings OpenSSL.
check_tls_component() {
  local project=$work/tls
  rm -rf "$project"
  mkdir "$project"
  cat >"$project/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 4.4)
project(tls LANGUAGES CXX)
find_package(lockstep REQUIRED COMPONENTS tls)
add_executable(tls main.cpp)
target_link_libraries(tls PRIVATE lockstep::tls)
PROJECT
  cat >"$project/main.cpp" <<'PROGRAM'
#include <lockstep/tls.hpp>
#include <iostream>
int main() {
  try {
    lockstep::tls::certificates("missing.pem", "missing.key", "missing.pem");
  } catch (const std::system_error& error) {
    std::cout << error.what() << std::endl;
  }
}
PROGRAM
  cmake -S "$project" -B "$project/build" -DCMAKE_PREFIX_PATH="$work/moved"
  cmake --build "$project/build"
  "$project/build/tls" | grep "cannot use missing.pem: " || fail "the component tls does not work"
}

# An optional lockstep that is not found leaves the user's settings as they were.
check_missing_dependency() {
  local project=$work/missing
  rm -rf "$project"
  mkdir "$project"
  cat >"$project/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 4.4)
project(missing LANGUAGES CXX)
set(CMAKE_MODULE_PATH "/mine")
find_package(lockstep QUIET CONFIG)
message(STATUS "found: ${lockstep_FOUND}; module path: ${CMAKE_MODULE_PATH}")
PROJECT
  cmake -S "$project" -B "$project/build" -DCMAKE_PREFIX_PATH="$work/moved" \
    -DCMAKE_DISABLE_FIND_PACKAGE_Asio=ON >"$project/log"
  grep -qE 'found: (0|FALSE|False); module path: /mine$' "$project/log" || {
    cat "$project/log"
    fail "a failed find_package(lockstep QUIET) does not leave things as they were"
  }
}

check_add_subdirectory() {
  local via
  for via in add_subdirectory override_find_package; do
    new_consumer $via
    build_consumer "" -DLOCKSTEP_SOURCE_DIR="$source"
  done
}

# Sets `repository` to a new one with the library and these other files.
new_repository() { # NAME [PATH...]
  repository=$work/$1
  shift
  rm -rf "$repository"
  copy_library "$repository"
  tar -C "$source" -c LICENSE "$@" | tar -C "$repository" -x
  git -C "$repository" init --quiet --initial-branch=main
  git -C "$repository" add .
  git -C "$repository" -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit --quiet -m test
}

check_fetch_content() {
  new_repository repository
  new_consumer fetch_content
  grep '^include(FetchContent)\|^FetchContent_' "$source/docs/building.md" |
    sed "s|GIT_REPOSITORY [^ ]*|GIT_REPOSITORY \"file://$repository\"|" >"$project/from_readme.cmake"
  build_consumer lock_service
  "$project/replicates.sh" "$project/build/lock_service"
}

check_template() {
  local project="$work/my shop" boost
  boost=$("$source/tests/support/boost_headers.sh") || skip "cannot get Boost"
  rm -rf "$project"
  "$source/dev" new "$project"
  if "$source/dev" new "$project"; then fail "an existing project was overwritten"; fi
  cd "$project"
  cmake -B build -DCMAKE_PREFIX_PATH="$work/moved" -DLOCKSTEP_USE_BOOST_ASIO=ON -DBoost_INCLUDE_DIR="$boost" \
    -DCMAKE_CXX_FLAGS="-Wall -Wextra -Werror"
  [ ! -e build/_deps ] || fail "the installed lockstep was not used"
  sed -i 's/= raft::service</= shipping::service</' service.hpp
  cmake --build build --parallel 1
  if find build -name raft.cpp.o -o -name sequencer.cpp.o | grep .; then fail "another engine was built"; fi
  if nm -C build/service build/simulated | grep -c 'raft::core<'; then fail "Raft was linked"; fi
  nm -C build/service | grep -c boost::asio || fail "the project does not use Boost.Asio"
  ctest --test-dir build --output-on-failure
  sed -i s/amount/step/ shape.txt
  if ctest --test-dir build --tests-regex shape; then fail "a changed shape passes"; fi
}

# Only configures. tests/docs/follow_tutorial.py builds such a project, and runs it.
check_template_fetched() {
  new_repository "a clone & more" dev scripts/new_project.sh template
  local home=$work/reader library='cmake -B build/release -DLOCKSTEP_BUILD_{TESTS,EXAMPLES,BENCHMARKS}=OFF'
  # shellcheck disable=SC2016 # for the reader's shell
  local configure='PATH=$PWD/build/release/bin:$PATH; cd ~/shop; cmake -B build'
  rm -rf "$home"
  cd "$repository"
  as_reader "$home" "./dev new ~/shop; $library"
  cp build/release/to_install/* build/release # where lockstep 0.4.0 has left them
  if as_reader "$home" "$configure" &>/dev/null; then fail "find_package() does not search the build directory"; fi
  as_reader "$home" "$library; $configure"
  grep -q lockstep_DIR-NOTFOUND "$home/shop/build/CMakeCache.txt" || skip "this machine has an installed lockstep"
  [ -d "$home/shop/build/_deps/lockstep-src/.git" ] || fail "the clone was not fetched"

  rm -rf .git "$home"
  as_reader "$home" "./dev new ~/shop; $configure"
  grep -qrF "$repository/components" "$home/shop/build/CMakeFiles/service.dir" || fail "the archive is not used"
}

check_python() {
  new_repository python_repository clients
  local page=$source/clients/python/README.md home=$work/python_reader enter install by_url command
  enter=$(grep '^python3 -m venv' "$page")
  install=$(grep '^pip install' "$page")
  by_url=$(sed -n "s|^pip install.*# or: \(.*\)/path/to/lockstep|\1$repository|p" "$page" | grep .)
  for command in "$enter" "${install%%  *}"; do
    grep -qF -- "$command" "$source/docs/building.md" || fail "docs/building.md does not have: $command"
  done
  enter="PATH=$(python3 -c 'import sys; print(sys.base_prefix)')/bin:\$PATH; $enter" # not the system's older one
  mkdir -p "$home"
  cd "$repository"
  as_reader "$home" "$enter; pip download --quiet --retries 1 --dest venv xxhash" || skip "no PyPI"
  for command in "$install" "$by_url"; do
    rm -r venv
    as_reader "$home" "$enter; $command"
    venv/bin/pip show lockstep-client | grep -x 'Requires: xxhash' || fail "xxhash is not the one dependency"
    venv/bin/python -I -c 'import importlib.resources as it, lockstep
assert it.files("lockstep").joinpath("py.typed").is_file() and lockstep.Client("locks", "unix:1.socket").session == 0'
  done
}

check_prkdb() {
  local project=$work/prkdb
  rm -rf "$project"
  mkdir "$project"
  local host=127.21.$(($$ / 250 % 250)).$(($$ % 250 + 1)) # its ports are fixed
  sed "s/localhost\|127.0.0.1/$host/g" "$source/examples/prkdb/replication.cpp" >"$project/shop.cpp"
  {
    printf 'cmake_minimum_required(VERSION 4.4)\nproject(shop LANGUAGES CXX)\nadd_executable(shop shop.cpp)\n'
    sed -n '/^find_package(lockstep/,/^target_link/p' "$source/examples/prkdb/README.md"
  } >"$project/CMakeLists.txt"
  local configure=(cmake -S "$project" -B "$project/build" -DCMAKE_PREFIX_PATH="$work/moved"
    -DCMAKE_DISABLE_FIND_PACKAGE_{CLI11,Curses,yaml-cpp}"=ON" --no-warn-unused-cli)
  if "${configure[@]}" -DCMAKE_DISABLE_FIND_PACKAGE_absl=ON >"$project/log" 2>&1; then fail "Abseil is not missed"; fi
  grep "The component prkdb needs absl" "$project/log" || fail "the missing package is not named"
  "${configure[@]}" -DCMAKE_DISABLE_FIND_PACKAGE_absl=OFF
  cmake --build "$project/build"
  if { ninja -C "$project/build" -t deps && ldd "$project/build/shop"; } |
    grep -E 'CLI/|curses|histedit|libedit|yaml'; then
    fail "it uses a package of the other examples"
  fi
  local pid healthy
  exec {shown}< <(exec "$project/build/shop")
  pid=$!
  healthy=$(sed '/^Metrics/q' <&"$shown" | grep -c 'Healthy: true') || true
  kill "$pid"
  [ "$healthy" = 3 ] || fail "$healthy of three nodes are healthy"
}

check_pkg_config() {
  local flags
  export PKG_CONFIG_PATH=$work/moved/share/pkgconfig
  pkg-config --validate lockstep
  pkg-config --exists 'lockstep >= 0.1.0' || fail "pkg-config does not find lockstep 0.1.0 or newer"
  read -ra flags <<<"$(pkg-config --cflags --libs lockstep)"
  echo "flags: ${flags[*]}"
  new_consumer pkg_config
  "$CXX" -std=c++20 -O2 -Wall -Wextra -Werror "$project/quickstart.cpp" "${flags[@]}" -o "$project/quickstart"
  run_quickstart "$project"
}

case $#:${1:-} in
  2:install | 2:find_package | 2:pkg_config | 2:add_subdirectory | 2:fetch_content | 2:prkdb | 2:template | \
    2:template_fetched | 2:python)
    mkdir -p "$2"
    work=$(cd "$2" && pwd)
    "check_$1"
    ;;
  *) fail "usage: $0 install|find_package|pkg_config|add_subdirectory|fetch_content|prkdb|template|template_fetched|python WORK" ;;
esac
