#!/usr/bin/env bash
# Installs the checkout's port and the generated one with a real vcpkg, and builds a consumer of each (see README.md).
# Only micromamba uses the network, to get vcpkg from conda-forge. Exits 77 (skipped) where that is not possible.
set -euo pipefail
# shellcheck source=scripts/registries/tests/support.sh
. "$(dirname "$0")/../scripts/registries/tests/support.sh"

owner=Example-Owner
port=example-owner-lockstep
export VCPKG_ROOT=$scratch/vcpkg
installed=$VCPKG_ROOT/installed/x64-linux
toolchain=-DCMAKE_TOOLCHAIN_FILE=$VCPKG_ROOT/scripts/buildsystems/vcpkg.cmake

check_without_vcpkg() {
  step "what needs no vcpkg"
  if grep '^Libs' cmake/*.pc.in; then fail "vcpkg rejects a .pc file with Libs in share/pkgconfig"; fi
  grep -qF "\"version\": \"$version\"" vcpkg/ports/lockstep/vcpkg.json || fail "the port's version is not $version"
  command -v python3 >/dev/null || skip "python3 is not installed"
  python3 -B "$source/scripts/registries/generate.py" --owner $owner --archive "$archive" --vcpkg "$VCPKG_ROOT"
}

# Turns $VCPKG_ROOT, which has the generated port, into a small clone of microsoft/vcpkg that never downloads.
get_vcpkg() {
  step "get vcpkg"
  local tool conda=$scratch/conda
  [ "$(uname -m)" = x86_64 ] || skip "this test has a vcpkg for x86-64 only"
  for tool in micromamba git curl zip unzip ninja pkg-config; do
    command -v $tool >/dev/null || skip "vcpkg was not run: $tool is not installed"
  done
  micromamba create --quiet --yes --prefix "$conda" --override-channels --channel conda-forge --no-deps \
    vcpkg=2023.04.15 vcpkg-tool=2023.03.14 || skip "vcpkg was not run: micromamba cannot get it from conda-forge"
  cp -r "$conda"/share/vcpkg/{.vcpkg-root,LICENSE.txt,scripts,triplets} "$VCPKG_ROOT"
  cp -r "$conda"/share/vcpkg/ports/vcpkg-cmake{,-config} "$scratch/checkout/vcpkg/stand_ins"

  mkdir "$VCPKG_ROOT/downloads" "$scratch/cache"
  unset VCPKG_DOWNLOADS VCPKG_DEFAULT_TRIPLET VCPKG_DEFAULT_HOST_TRIPLET VCPKG_OVERLAY_TRIPLETS
  export PATH=$conda/bin:$PATH VCPKG_DISABLE_METRICS=1 VCPKG_FORCE_SYSTEM_BINARIES=1 VCPKG_MAX_CONCURRENCY=1
  export X_VCPKG_ASSET_SOURCES='clear;x-block-origin' VCPKG_BINARY_SOURCES="clear;files,$scratch/cache,readwrite"
  export VCPKG_OVERLAY_PORTS=$scratch/checkout/vcpkg/stand_ins XDG_CACHE_HOME=$scratch/xdg
  vcpkg version
}

check_format() { # MANIFEST
  install -D -m 644 "$1" "$scratch/format/vcpkg.json"
  vcpkg format-manifest "$scratch/format/vcpkg.json"
  diff "$1" "$scratch/format/vcpkg.json" || fail "vcpkg format-manifest changes $1"
}

# Installs as the registry's CI does. The usage text that vcpkg generates must name exactly TARGETS.
install_strictly() { # TARGETS ARGUMENT...
  local targets=$1
  shift
  vcpkg install "$@" --enforce-port-checks 2>&1 | tee "$scratch/install.log"
  grep -qF "find_package(lockstep CONFIG REQUIRED)" "$scratch/install.log" || fail "the usage text lacks find_package"
  grep -qF "target_link_libraries(main PRIVATE $targets)" "$scratch/install.log" || fail "the usage is not $targets"
  # Newer versions of vcpkg download patchelf for a file of unknown type outside include/.
  local lists=("$VCPKG_ROOT"/installed/vcpkg/info/*lockstep_*.list)
  [ -f "${lists[0]}" ] || fail "vcpkg has no list of the installed files"
  if grep -hvE '/$|^x64-linux/include/|[.](cmake|cpp|hpp|pc|json|txt)$|/copyright$' "${lists[@]}"; then
    fail "these files would make vcpkg download patchelf"
  fi
}

check_checkout_port() {
  step "the checkout's port"
  check_format vcpkg/ports/lockstep/vcpkg.json
  vcpkg install lockstep:arm64-osx --dry-run --overlay-ports=vcpkg/ports
  expect_refusal "only supported on" vcpkg install lockstep:x64-freebsd --dry-run --overlay-ports=vcpkg/ports
  install_strictly lockstep::lockstep lockstep --overlay-ports=vcpkg/ports
  grep -q "does not notice edits" "$scratch/install.log" || fail "no warning without --editable"
  [ ! -e "$installed/share/openssl" ] || fail "OpenSSL was installed without the feature tls"
  [ ! -e "$installed/share/pkgconfig/lockstep-tls.pc" ] || fail "lockstep-tls.pc was installed without the feature tls"

  step "an edit reaches the next installation, although the binary cache has the old headers"
  edit_header
  vcpkg remove lockstep
  run_documented vcpkg/README.md vcpkg install lockstep --editable --overlay-ports=vcpkg/ports
  expect_edited_header "$installed/include"

  build_consumer "$scratch/plain" "$toolchain"
  expect_refusal "lockstep_FOUND to FALSE" configure_consumer "$scratch/plain" -DTLS=ON
  expect_refusal "lockstep[program]" configure_template "$toolchain"
  check_pkg_config "$installed/share/pkgconfig" lockstep "$installed"
  vcpkg remove lockstep

  step "the feature boost-asio"
  use_boost_headers
  install_strictly lockstep::lockstep "lockstep[boost-asio]" --overlay-ports=vcpkg/ports
  build_consumer "$scratch/boost" "$toolchain" -DBOOST=ON
  grep -q -e -DLOCKSTEP_USE_BOOST_ASIO "$installed/share/pkgconfig/lockstep.pc" || fail "lockstep.pc does not choose Boost"
  vcpkg remove lockstep
}

check_program() {
  step "the template, with the feature program"
  install_strictly "lockstep::program lockstep::lockstep" "lockstep[program]" --overlay-ports=vcpkg/ports
  configure_template "$toolchain"
  expect_in_template STAND_IN_cli11
  grep -qxF "restinio_INCLUDE_DIR:PATH=$installed/include" "$scratch/shop/build/CMakeCache.txt" ||
    fail "the template does not use vcpkg's RESTinio"
  build_template shipping
  vcpkg remove lockstep openssl # the feature tls must install it again
}

check_generated_port() {
  step "the generated port's entry in the versions database"
  check_format "$VCPKG_ROOT/ports/$port/vcpkg.json"
  local git=(git -C "$VCPKG_ROOT" -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false)
  "${git[@]}" init --quiet
  "${git[@]}" add ports versions
  "${git[@]}" commit --quiet --message "Add the port"
  vcpkg x-ci-verify-versions --verify-git-trees
  rm -r "$VCPKG_ROOT"/versions/e-
  echo '{"default": {}}' >"$VCPKG_ROOT/versions/baseline.json"
  vcpkg x-add-version $port
  "${git[@]}" diff --exit-code -- versions || fail "vcpkg x-add-version writes other files than generate.py"

  step "the generated port, with the feature tls"
  cp "$archive" "$VCPKG_ROOT/downloads/$owner-lockstep-v$version.tar.gz" # vcpkg checks its hash
  install_strictly "lockstep::tls lockstep::lockstep" "${port}[tls]"
  [ -e "$installed/share/openssl" ] || fail "the feature tls does not install OpenSSL"
  build_consumer "$scratch/tls" "$toolchain" -DTLS=ON
  check_pkg_config "$installed/share/pkgconfig" lockstep-tls "$installed"
}

check_without_vcpkg
get_vcpkg
check_checkout_port
check_program
check_generated_port
step "both ports install and work"
