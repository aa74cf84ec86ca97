# Installs the headers, the CMake package and lockstep.pc. Everything refers to its own place, so that the prefix can
# be moved; nothing depends on the architecture, so that it goes to share/.

include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

set(lockstep_cmake_dir "${CMAKE_INSTALL_DATADIR}/cmake/lockstep")
set(lockstep_pc_dir "${CMAKE_INSTALL_DATADIR}/pkgconfig")

install(
  TARGETS lockstep
  EXPORT lockstepTargets
  FILE_SET HEADERS)
install(EXPORT lockstepTargets NAMESPACE lockstep:: DESTINATION "${lockstep_cmake_dir}")
install(TARGETS lockstep_tls EXPORT lockstepTlsTargets)
install(EXPORT lockstepTlsTargets NAMESPACE lockstep:: DESTINATION "${lockstep_cmake_dir}")

# find_package() searches the parent of each bin/ on PATH, so it would take a build directory with these two files for
# an installed package. lockstep 0.4.0 and older have left them there.
set(lockstep_to_install "${PROJECT_BINARY_DIR}/to_install")
file(REMOVE "${PROJECT_BINARY_DIR}/lockstepConfig.cmake" "${PROJECT_BINARY_DIR}/lockstepConfigVersion.cmake")
configure_package_config_file(
  cmake/lockstepConfig.cmake.in "${lockstep_to_install}/lockstepConfig.cmake"
  INSTALL_DESTINATION "${lockstep_cmake_dir}"
  NO_SET_AND_CHECK_MACRO)
# Programs written for an earlier version keep working (docs/versions.md), so 0.2 satisfies a request for 0.1.
write_basic_package_version_file(
  "${lockstep_to_install}/lockstepConfigVersion.cmake"
  COMPATIBILITY SameMajorVersion
  ARCH_INDEPENDENT)
install(
  FILES "${lockstep_to_install}/lockstepConfig.cmake"
        "${lockstep_to_install}/lockstepConfigVersion.cmake"
        cmake/lockstepAsio.cmake
        cmake/lockstepCompiled.cmake
        cmake/lockstepDependencies.cmake
        cmake/lockstepProgram.cmake
        cmake/FindAsio.cmake
        cmake/FindBoostAsio.cmake
        cmake/FindxxHash.cmake
  DESTINATION "${lockstep_cmake_dir}")
install(DIRECTORY components DESTINATION "${lockstep_cmake_dir}")

# The sources of lockstep::prkdb. A package of the library alone has no examples.
if(EXISTS "${PROJECT_SOURCE_DIR}/examples/prkdb")
  include(examples/prkdb/sources.cmake)
  file(GLOB prkdb_headers CONFIGURE_DEPENDS RELATIVE "${PROJECT_SOURCE_DIR}/examples" examples/kit/http/*.hpp
       examples/prkdb/*.hpp examples/prkdb/core/*.hpp examples/prkdb/http/*.hpp examples/prkdb/node/*.hpp)
  list(TRANSFORM prkdb_kit_sources REPLACE "cpp$" "hpp" OUTPUT_VARIABLE prkdb_kit_headers)
  foreach(file IN LISTS prkdb_headers prkdb_kit_headers prkdb_core_sources prkdb_node_sources prkdb_http_sources
                        prkdb_kit_sources prkdb_monitoring_sources
               ITEMS kit/data_directory.hpp kit/environment.hpp kit/log_writes.hpp prkdb/sources.cmake prkdb/page.html
                     kit/http/page.cmake kit/http/page.css kit/http/page.js kit/http/page.hpp.in)
    cmake_path(GET file PARENT_PATH folder)
    install(FILES "examples/${file}" DESTINATION "${lockstep_cmake_dir}/prkdb/${folder}")
  endforeach()
  install(FILES cmake/lockstepPrkdb.cmake DESTINATION "${lockstep_cmake_dir}")
endif()

if(IS_ABSOLUTE "${CMAKE_INSTALL_DATADIR}" OR IS_ABSOLUTE "${CMAKE_INSTALL_INCLUDEDIR}")
  set(lockstep_pc_prefix "${CMAKE_INSTALL_PREFIX}")
  set(lockstep_pc_includedir "${CMAKE_INSTALL_FULL_INCLUDEDIR}")
else()
  file(RELATIVE_PATH lockstep_pc_prefix "/${lockstep_pc_dir}" "/")
  string(REGEX REPLACE "/$" "" lockstep_pc_prefix "\${pcfiledir}/${lockstep_pc_prefix}")
  set(lockstep_pc_includedir "\${prefix}/${CMAKE_INSTALL_INCLUDEDIR}")
endif()
if(LOCKSTEP_USE_BOOST_ASIO)
  set(lockstep_pc_asio -DLOCKSTEP_USE_BOOST_ASIO)
else()
  set(lockstep_pc_asio "-DASIO_STANDALONE -DASIO_HAS_CO_AWAIT=1 -DASIO_HAS_STD_COROUTINE=1")
endif()
foreach(pc IN ITEMS lockstep.pc lockstep-tls.pc)
  configure_file(cmake/${pc}.in "${PROJECT_BINARY_DIR}/${pc}" @ONLY)
  install(FILES "${PROJECT_BINARY_DIR}/${pc}" DESTINATION "${lockstep_pc_dir}")
endforeach()

install(FILES LICENSE DESTINATION "${CMAKE_INSTALL_DOCDIR}")
