# CMake finds the system's fmt by itself.
set(VCPKG_POLICY_EMPTY_PACKAGE enabled)
