# Installs the checkout that contains this port. scripts/registries/generate.py makes the registry's port from this
# file: it replaces everything above VCPKG_BUILD_TYPE with the download of a release, and drops the comment lines.
get_filename_component(SOURCE_PATH "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)
if(NOT _VCPKG_EDITABLE)
    message(WARNING "vcpkg's binary cache does not notice edits in ${SOURCE_PATH}. "
                    "Install with --editable or --binarysource=clear, or you may get the old headers after an edit.")
endif()

set(VCPKG_BUILD_TYPE release) # header-only

vcpkg_check_features(OUT_FEATURE_OPTIONS FEATURE_OPTIONS FEATURES boost-asio LOCKSTEP_USE_BOOST_ASIO)

vcpkg_cmake_configure(
    SOURCE_PATH "${SOURCE_PATH}"
    OPTIONS
        ${FEATURE_OPTIONS}
        -DLOCKSTEP_BUILD_TESTS=OFF
        -DLOCKSTEP_BUILD_EXAMPLES=OFF
        -DLOCKSTEP_BUILD_BENCHMARKS=OFF
)
vcpkg_cmake_install()
vcpkg_cmake_config_fixup(PACKAGE_NAME lockstep CONFIG_PATH share/cmake/lockstep)

# The feature alone decides whether lockstep::tls exists. The usage text that vcpkg generates is then right, and the
# system's OpenSSL is never used by accident.
set(package "${CURRENT_PACKAGES_DIR}/share/lockstep")
set(tls_requested [["tls" IN_LIST lockstep_FIND_COMPONENTS]])
if("tls" IN_LIST FEATURES)
    vcpkg_replace_string("${package}/lockstepConfig.cmake" "${tls_requested}" "1")
else()
    vcpkg_replace_string("${package}/lockstepConfig.cmake" "${tls_requested}" "0")
    file(REMOVE "${package}/lockstepTlsTargets.cmake" "${CURRENT_PACKAGES_DIR}/share/pkgconfig/lockstep-tls.pc")
endif()
vcpkg_fixup_pkgconfig()

# The same for lockstep::program.
if("program" IN_LIST FEATURES)
    vcpkg_replace_string("${package}/lockstepConfig.cmake" [["program" IN_LIST lockstep_FIND_COMPONENTS]] "1")
else()
    file(REMOVE_RECURSE "${package}/components")
    file(WRITE "${package}/lockstepProgram.cmake" "macro(lockstep_add_program)
  set(lockstep_missing \"vcpkg's ${PORT}[program]\")
endmacro()
")
endif()

# vcpkg's Asio and xxHash have CMake packages of their own.
file(REMOVE "${package}/FindAsio.cmake" "${package}/FindxxHash.cmake")
file(REMOVE_RECURSE "${CURRENT_PACKAGES_DIR}/share/doc")
# The port does not depend on the packages of the component prkdb.
file(REMOVE_RECURSE "${package}/prkdb" "${package}/lockstepPrkdb.cmake")
vcpkg_install_copyright(FILE_LIST "${SOURCE_PATH}/LICENSE")
