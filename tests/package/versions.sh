#!/usr/bin/env bash
# Checks that every file that repeats the version agrees with CMakeLists.txt.
set -euo pipefail
cd "$(dirname "$0")/../.."

version=$(sed -n 's/^ *VERSION \([0-9][0-9.]*\)$/\1/p' CMakeLists.txt | head -n 1)
[ -n "$version" ] || {
  echo "no version in CMakeLists.txt" >&2
  exit 1
}
bad=0
same() {  # PLACE VALUE
  if [ "$2" != "$version" ]; then
    echo "$1 says ${2:-nothing}, CMakeLists.txt says $version" >&2
    bad=1
  fi
}
same vcpkg/ports/lockstep/vcpkg.json "$(sed -n 's/^ *"version": "\(.*\)",$/\1/p' vcpkg/ports/lockstep/vcpkg.json)"
same clients/python/pyproject.toml "$(sed -n 's/^version = "\(.*\)"$/\1/p' clients/python/pyproject.toml)"
same template/CMakeLists.txt "$(sed -n 's/^find_package(lockstep \([0-9.]*\) .*/\1/p' template/CMakeLists.txt).${version##*.}"
same CHANGELOG.md "$(sed -n 's/^## \[\([0-9.]*\)\].*/\1/p' CHANGELOG.md | head -n 1)"
same docs/versions.md "$(sed -n 's/^This is lockstep \([0-9.]*\)\. .*/\1/p' docs/versions.md)"
same debian/changelog "$(sed -n '1s/^lockstep (\(.*\)).*/\1/p' debian/changelog)"

expanded() { # TEXT
  printf '#include <lockstep/base/bytes.hpp>\n%s\n' "$1" | "${CXX:-c++}" -std=c++20 -Iinclude -E -P -x c++ - | tail -n 1 | tr -d '" '
}
same LOCKSTEP_VERSION_STRING "$(expanded LOCKSTEP_VERSION_STRING)"
same "LOCKSTEP_VERSION_MAJOR, _MINOR and _PATCH" \
  "$(expanded 'LOCKSTEP_VERSION_MAJOR . LOCKSTEP_VERSION_MINOR . LOCKSTEP_VERSION_PATCH')"
number=$(($(expanded LOCKSTEP_VERSION)))
same LOCKSTEP_VERSION "$((number / 10000)).$((number / 100 % 100)).$((number % 100))"
[ "$bad" = 0 ] || exit 1
echo "version $version everywhere"
