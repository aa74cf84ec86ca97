#!/bin/sh
# Installs lockstep for macOS on arm64, and compiles and links this folder's project, all in build/macos.
# The compiler is zig's clang, which has Apple's headers. The other headers are Debian's.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../../.."
zig=$PWD/build/zig
build=$PWD/build/macos
root=$build/root
multiarch=$(g++ -print-multiarch)
export LOCKSTEP_MACOS="$root" ZIG_GLOBAL_CACHE_DIR="$zig/cache" ZIG_LOCAL_CACHE_DIR="$zig/cache"
export PKG_CONFIG_LIBDIR="$root/lib"

add_tool() { # NAME [FLAG...]
  printf '#!/bin/sh\nexec "%s" -m ziglang %s "$@"\n' "$zig/bin/python" "$*" >"$root/bin/$1"
  chmod +x "$root/bin/$1"
}

add_compiler() {
  [ -x "$zig/bin/pip" ] || python3 -m venv "$zig"
  "$zig/bin/pip" --disable-pip-version-check install --quiet ziglang==0.15.2
  add_tool c++ -target aarch64-macos.14.0 -O0 -g0 -fno-sanitize=undefined
  add_tool ar
  add_tool ranlib
}

# A linker needs only the list of a library's symbols, and a C library has the same ones on both systems.
add_c_library() { # NAME
  cat >"$root/lib/lib$1.tbd" <<END
--- !tapi-tbd
tbd-version: 4
targets: [ arm64-macos ]
install-name: '/opt/homebrew/lib/lib$1.dylib'
exports:
  - targets: [ arm64-macos ]
    symbols: [ $(nm -Dj --defined-only "/usr/lib/$multiarch/lib$1.so" | sed 's/@.*//; s/^/_/' | paste -s -d ,) ]
...
END
}

add_header_package() { # NAME [DEFINITION]
  mkdir -p "$root/lib/cmake/$1"
  cat >"$root/lib/cmake/$1/$1Config.cmake" <<END
add_library($1::$1 INTERFACE IMPORTED)
target_compile_definitions($1::$1 INTERFACE ${2:-})
END
}

add_dependencies() {
  (cd /usr/include &&
    cp -pRL asio asio.hpp xxhash.h openssl "$multiarch/openssl" CLI fmt restinio http_parser.h "$root/include")
  for library in ssl crypto http_parser; do add_c_library $library; done
  add_header_package CLI11
  add_header_package fmt FMT_HEADER_ONLY
}

configure() { cmake -G Ninja --toolchain "$here/toolchain.cmake" "$@"; }

mkdir -p "$root/bin" "$root/include" "$root/lib"
add_compiler
add_dependencies

configure -S . -B "$build/library"
cmake --install "$build/library" --prefix "$build/prefix" >/dev/null
configure -S template -B "$build/installed" "-Dlockstep_DIR=$build/prefix/share/cmake/lockstep"

configure -S "$here" -B "$build/programs"
cmake --build "$build/programs"
for program in "$build"/programs/bin/*; do
  [ "$(od -An -N8 -tx4 "$program")" = ' feedfacf 0100000c' ] || {
    echo "$program is no Mach-O file for arm64" >&2
    exit 1
  }
  echo "linked for macOS: ${program##*/}"
done
