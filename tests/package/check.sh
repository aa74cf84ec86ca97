#!/usr/bin/env bash
# Consumes lockstep as another project would, and runs the result.
#
#   check.sh install WORK           installs to a prefix, then moves it to WORK/moved
#   check.sh find_package WORK      from WORK/moved; and when Asio is missing
#   check.sh pkg_config WORK        from WORK/moved
#   check.sh add_subdirectory WORK  from the source tree
#   check.sh fetch_content WORK     from the source tree, through find_package
#
# CXX chooses the compiler (default c++).
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
source=$(cd "$here/../.." && pwd)
CXX=${CXX:-c++}
export CXX

fail() {
  echo "$*" >&2
  exit 1
}

run_consumer() {  # PROGRAM
  local output
  output=$("$1") || fail "$1 failed: $output"
  echo "$output"
  [[ $output == "lockstep works in both units"* ]] || fail "$1 said something else"
}

check_install() {
  rm -rf "$work/source" "$work/build" "$work/first" "$work/moved"
  # Installs from a temporary copy, because the installed package must not need its source.
  mkdir -p "$work/source/tests"
  cp -r "$source/tests/mutants" "$work/source/tests"
  cp -r "$source/CMakeLists.txt" "$source/LICENSE" "$source/cmake" "$source/include" "$work/source"
  find "$work/source" -type d -empty -delete
  # Configures as on a machine that has only the library's own dependencies.
  cmake -G Ninja -S "$work/source" -B "$work/build" -DCMAKE_INSTALL_PREFIX="$work/first" \
    -DCMAKE_DISABLE_FIND_PACKAGE_CLI11=ON
  cmake --install "$work/build"
  # But for the lines that select the hooked copies.
  diff -r -x 'hooked*' -I '^#\(ifndef LOCKSTEP_MUTANTS\|else\|include "lockstep/mutant/hooked/.*\|endif\)$' \
    "$work/source/include" "$work/first/include" || fail "the installed headers differ from the source's"
  mv "$work/first" "$work/moved"
  rm -rf "$work/source" "$work/build"
  if grep -rnF -e "$work" "$work/moved"; then
    fail "the installed files name the place where they were built"
  fi
}

consume_with_cmake() {  # VIA [CMAKE ARGUMENT...]
  local via=$1 build=$work/$1
  shift
  rm -rf "$build"
  cmake -G Ninja -S "$here/consumer" -B "$build" -DLOCKSTEP_VIA="$via" "$@"
  cmake --build "$build"
  "$build/mutants" || fail "LOCKSTEP_MUTANTS has no effect"
  run_consumer "$build/consumer"
}

check_find_package() {
  consume_with_cmake find_package -DCMAKE_PREFIX_PATH="$work/moved"
  grep -q "lockstep_DIR:PATH=$work/moved/" "$work/find_package/CMakeCache.txt" || fail "another lockstep was found"
  check_missing_dependency
  check_tls_component
}

# find_package(lockstep COMPONENTS tls) brings OpenSSL.
check_tls_component() {
  local project=$work/tls
  rm -rf "$project"
  mkdir "$project"
  cat >"$project/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 3.24)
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
  cmake -G Ninja -S "$project" -B "$project/build" -DCMAKE_PREFIX_PATH="$work/moved"
  cmake --build "$project/build"
  "$project/build/tls" | grep "cannot use missing.pem: " || fail "the component tls does not work"
}

# An optional lockstep that is not found leaves the user's settings as they were.
check_missing_dependency() {
  local project=$work/missing
  rm -rf "$project"
  mkdir "$project"
  cat >"$project/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 3.24)
project(missing LANGUAGES CXX)
set(CMAKE_MODULE_PATH "/mine")
find_package(lockstep QUIET CONFIG)
message(STATUS "found: ${lockstep_FOUND}; module path: ${CMAKE_MODULE_PATH}")
PROJECT
  cmake -G Ninja -S "$project" -B "$project/build" -DCMAKE_PREFIX_PATH="$work/moved" \
    -DCMAKE_DISABLE_FIND_PACKAGE_Asio=ON >"$project/log"
  grep -qE 'found: (0|FALSE|False); module path: /mine$' "$project/log" || {
    cat "$project/log"
    fail "a failed find_package(lockstep QUIET) does not leave things as they were"
  }
}

check_add_subdirectory() { consume_with_cmake add_subdirectory -DLOCKSTEP_SOURCE_DIR="$source"; }

check_fetch_content() {
  consume_with_cmake fetch_content -DLOCKSTEP_SOURCE_DIR="$source" -DFETCHCONTENT_FULLY_DISCONNECTED=ON
}

check_pkg_config() {
  local build=$work/pkg_config cflags libs unit
  export PKG_CONFIG_PATH=$work/moved/share/pkgconfig
  pkg-config --validate lockstep
  pkg-config --exists 'lockstep >= 0.1.0' || fail "pkg-config does not find lockstep 0.1.0 or newer"
  read -ra cflags <<<"$(pkg-config --cflags lockstep)"
  read -ra libs <<<"$(pkg-config --libs lockstep)"
  echo "cflags: ${cflags[*]}; libs: ${libs[*]}"
  rm -rf "$build"
  mkdir -p "$build"
  for unit in main other; do
    "$CXX" -std=c++20 -O2 -Wall -Wextra -Werror "${cflags[@]}" -c "$here/consumer/$unit.cpp" -o "$build/$unit.o"
  done
  "$CXX" "$build/main.o" "$build/other.o" "${libs[@]}" -o "$build/consumer"
  run_consumer "$build/consumer"
}

case $#:${1:-} in
  2:install | 2:find_package | 2:pkg_config | 2:add_subdirectory | 2:fetch_content)
    mkdir -p "$2"
    work=$(cd "$2" && pwd)
    "check_$1"
    ;;
  *) fail "usage: $0 install|find_package|pkg_config|add_subdirectory|fetch_content WORK" ;;
esac
