#!/usr/bin/env bash
# Creates the checkout's package and the generated one with a private Conan, and builds a consumer of each (see
# README.md). Only pip uses the network, to get Conan from PyPI. Exits 77 (skipped) where that is not possible.
set -euo pipefail
# shellcheck source=scripts/registries/tests/support.sh
. "$(dirname "$0")/../scripts/registries/tests/support.sh"

get_conan() {
  step "get Conan"
  python3 -m venv "$scratch/venv" || skip "python3 cannot make a virtual environment (Debian: python3-venv)"
  "$scratch/venv/bin/pip" --disable-pip-version-check install --quiet --no-compile --retries 1 --timeout 60 \
    'conan>=2.0.9,<3' || skip "pip cannot install Conan (is PyPI reachable?)"
  export PATH=$scratch/venv/bin:$PATH CONAN_HOME=$scratch/home
  unset CONAN_DEFAULT_PROFILE PYTHONDONTWRITEBYTECODE # without bytecode every command compiles Conan again

  conan remote remove conancenter
  # A release archive comes from this cache, by its hash. Without "origin" in the list, its URL is never contacted.
  mkdir -p "$scratch/sources/s"
  cp "$archive" "$scratch/sources/s/$(sha256sum <"$archive" | cut -d ' ' -f 1)"
  cat >"$CONAN_HOME/global.conf" <<CONF
core.sources:download_cache=$scratch/sources
core.sources:download_urls=["file://$scratch/sources/none/"]
tools.build:jobs=1
tools.cmake.cmaketoolchain:generator=Ninja
CONF

  conan profile detect
  sed -i 's/^build_type=.*/build_type=Debug/' "$CONAN_HOME/profiles/default"
  printf '[platform_tool_requires]\ncmake/%s\n' "$(cmake --version | grep -m 1 -oE '[0-9]+([.][0-9]+)+')" \
    >>"$CONAN_HOME/profiles/default"
  # The stand-ins claim the versions that ConanCenter's recipe pins.
  local reference
  for reference in $(sed -n 's/^ *_[a-z0-9]* = "\(.*\)"$/\1/p' conan/release_recipe.py) openssl/3.0.0; do
    conan export conan/stand_in --name "${reference%/*}" --version "${reference#*/}"
  done
}

# Generates the files for CMake and pkg-config in BUILD, and copies the package there.
install_package() { # BUILD [CONAN ARGUMENT...]
  local build=$1
  shift
  conan install --requires "lockstep/$version" -s compiler.cppstd=20 --output-folder "$build" \
    --deployer direct_deploy --deployer-folder "$build" -g CMakeDeps -g CMakeToolchain -g PkgConfigDeps "$@"
}

check_checkout_recipe() {
  step "the checkout's recipe"
  run_documented conan/README.md conan create conan --build=missing -s compiler.cppstd=20
  expect_refusal 'Current cppstd (17) is lower than the required C++ standard (20)' \
    conan create conan -s compiler.cppstd=17
  expect_refusal 'supports only Linux and macOS' conan create conan -s compiler.cppstd=20 -s os=FreeBSD --build=missing
  install_package "$scratch/macos" --build=missing -s os=Macos -s arch=armv8 -s compiler=apple-clang \
    -s compiler.version=16 -s compiler.libcxx=libc++

  step "an edit reaches the next package"
  local build=$scratch/plain
  edit_header
  conan create conan --build=missing -s compiler.cppstd=20 --test-folder ""
  install_package "$build"
  expect_edited_header "$build/direct_deploy/lockstep/include"

  build_consumer "$build" -DCMAKE_TOOLCHAIN_FILE="$build/conan_toolchain.cmake"
  check_pkg_config "$build" lockstep "$build"
  expect_refusal 'lockstep/*:with_program=True' configure_template -DCMAKE_TOOLCHAIN_FILE="$build/conan_toolchain.cmake"

  step "with Boost.Asio"
  use_boost_headers
  install_package "$scratch/boost" -o 'lockstep/*:with_boost_asio=True' --build=missing
  build_consumer "$scratch/boost" -DCMAKE_TOOLCHAIN_FILE="$scratch/boost/conan_toolchain.cmake" -DBOOST=ON
  check_pkg_config "$scratch/boost" lockstep "$scratch/boost"

  step "with the system's Asio and xxHash"
  printf 'include(default)\n[platform_requires]\nasio/1.22.1\nxxhash/0.8.1\n' >"$CONAN_HOME/profiles/platform"
  install_package "$scratch/platform" --profile platform
}

check_program() {
  step "the template, with the option with_program"
  install_package "$scratch/program" -o 'lockstep/*:with_program=True' --build=missing
  configure_template -DCMAKE_TOOLCHAIN_FILE="$scratch/program/conan_toolchain.cmake"
  expect_in_template STAND_IN_{cli11,openssl,restinio}
  build_template sequencer
}

check_generated_recipe() {
  step "the generated recipe, with TLS"
  conan remove --confirm lockstep
  local build=$scratch/tls recipe=$scratch/index/recipes/lockstep/all
  python3 -B "$source/scripts/registries/generate.py" --owner Example-Owner --archive "$archive" --conan "$scratch/index"
  conan create "$recipe" --version "$version" --build=missing -s compiler.cppstd=20 -o 'lockstep/*:with_tls=True'
  install_package "$build" -o 'lockstep/*:with_tls=True'
  build_consumer "$build" -DCMAKE_TOOLCHAIN_FILE="$build/conan_toolchain.cmake" -DTLS=ON
  check_pkg_config "$build" lockstep-tls "$build"
}

get_conan
check_checkout_recipe
check_program
check_generated_recipe
step "both recipes create packages that work"
