# shellcheck shell=bash
# Shared by conan/check.sh and vcpkg/check.sh. Sets $source, $version and $scratch, and changes into $scratch/checkout:
# a copy of the checkout that the test may edit. $archive is a release archive of that copy.

source=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
version=$(sed -n 's/^ *VERSION \([0-9][0-9.]*\)$/\1/p' "$source/CMakeLists.txt")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
export CXX=${CXX:-c++}

# shellcheck source=tests/support/verdicts.sh
. "$source/tests/support/verdicts.sh"

step() { echo "=== $* (after $SECONDS s)"; }

# The command must fail, and for the given reason.
expect_refusal() { # REASON COMMAND...
  local reason=$1 output
  shift
  if output=$("$@" 2>&1); then fail "$* succeeded; expected: $reason"; fi
  grep -qF -- "$reason" <<<"$output" || fail "$* did not say '$reason', but: $output"
}

# Runs an installation command, which the manual must show on a line of its own.
run_documented() { # MANUAL COMMAND...
  local manual=$1
  shift
  grep -qxF -- "$*" "$source/$manual" || fail "$manual does not show: $*"
  grep -qF -- "$*  " "$source/README.md" || fail "README.md does not show: $*"
  "$@"
}

configure_consumer() { # BUILD [CMAKE ARGUMENT...]
  local build=$1
  shift
  cmake -G Ninja -S "$source/scripts/registries/tests/consumer" -B "$build" -DCMAKE_BUILD_TYPE=Debug "$@"
}

# Builds the programs of consumer/, which run as part of the build.
build_consumer() { # BUILD [CMAKE ARGUMENT...]
  configure_consumer "$@" -DFULL="${CHECK_FULL:-0}"
  cmake --build "$1" --parallel 1
}

configure_template() { # [CMAKE ARGUMENT...]
  rm -rf "$scratch/shop"
  "$source/dev" new "$scratch/shop"
  # Without a URL it cannot fetch lockstep instead.
  cmake -G Ninja -S "$scratch/shop" -B "$scratch/shop/build" -DLOCKSTEP_URL= \
    -DCMAKE_BUILD_TYPE=Debug -DCMAKE_CXX_FLAGS_DEBUG= "$@"
}

expect_in_template() { # TEXT...
  local text
  for text; do
    grep -qF -- "$text" "$scratch/shop/build/build.ninja" || fail "the template is built without $text"
  done
}

# Builds and runs its program under an engine other than Raft.
build_template() { # ENGINE
  sed -i "s/= raft::service</= $1::service</" "$scratch/shop/service.hpp"
  cmake --build "$scratch/shop/build" --target service --parallel 1
  if find "$scratch/shop/build" -name raft.cpp.o | grep .; then fail "Raft was built"; fi
  "$scratch/shop/build/service" shape | diff "$scratch/shop/shape.txt" - || fail "the template's program does not work"
}

# The flags must be enough to preprocess a header that needs both Asio and xxHash.
check_pkg_config() { # DIRECTORY MODULE INCLUDE_PREFIX
  local flags
  read -ra flags <<<"$(PKG_CONFIG_PATH=$1 pkg-config --cflags "$2 = $version")"
  "$CXX" -std=c++20 "${flags[@]}" -M "$source/conan/test_package/test_package.cpp" >"$scratch/included"
  grep -q "$3.*/lockstep/base/checksum.hpp" "$scratch/included" || fail "$2.pc does not lead to the package's headers"
}

# The stand-in for Boost has no headers.
use_boost_headers() {
  CPLUS_INCLUDE_PATH=$("$source/tests/support/boost_headers.sh") || skip "cannot get Boost"
  export CPLUS_INCLUDE_PATH
}

edit_header() { echo '// edited after the first installation' >>include/lockstep/base/bytes.hpp; }

expect_edited_header() { # INCLUDE_DIRECTORY
  grep -q 'edited after the first installation' "$1/lockstep/base/bytes.hpp" || fail "$1 has stale headers"
}

mkdir "$scratch/checkout"
tar -C "$source" -c --exclude conan/test_package/build --exclude CMakeUserPresets.json \
  CMakeLists.txt LICENSE cmake components conan examples include tests/mutants tools vcpkg |
  tar -C "$scratch/checkout" -x
archive=$scratch/release.tar.gz
tar -C "$scratch" -czf "$archive" --transform "s,^checkout,lockstep-$version," checkout
cd "$scratch/checkout" || exit
