# CMake and pkg-config find the system's OpenSSL by themselves.
set(VCPKG_POLICY_EMPTY_PACKAGE enabled)
