# Another project uses lockstep, in every way it can. Label: package.

set(work "${CMAKE_CURRENT_BINARY_DIR}/work")
foreach(way IN ITEMS install find_package pkg_config add_subdirectory fetch_content prkdb template template_fetched python)
  add_test(NAME package.${way} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/check.sh" ${way} "${work}")
  list(APPEND package_tests package.${way})
endforeach()
set_tests_properties(package.install PROPERTIES FIXTURES_SETUP lockstep_moved_prefix)
set_tests_properties(package.find_package package.pkg_config package.prkdb package.template
                     PROPERTIES FIXTURES_REQUIRED lockstep_moved_prefix)

foreach(build IN ITEMS gcc libcxx boost blocks components)
  add_test(NAME package.shared.${build}
           COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/shared_libraries.sh" ${build} "${work}")
  set_tests_properties(package.shared.${build} PROPERTIES FIXTURES_REQUIRED lockstep_moved_prefix)
  list(APPEND package_tests package.shared.${build})
endforeach()
foreach(asio IN ITEMS standalone boost)
  add_test(NAME package.qt.${asio} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/qt.sh" ${asio})
  list(APPEND package_tests package.qt.${asio})
endforeach()
add_test(NAME package.sources COMMAND "${LOCKSTEP_PYTHON}" -B "${CMAKE_CURRENT_SOURCE_DIR}/sources.py")
add_test(NAME package.shared.unrelated COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/unrelated_plugins.sh")
list(APPEND package_tests package.sources package.shared.unrelated)

add_test(NAME package.versions COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/versions.sh")
add_test(NAME package.conan COMMAND "${BASH_PROGRAM}" "${PROJECT_SOURCE_DIR}/conan/check.sh")
add_test(NAME package.vcpkg COMMAND "${BASH_PROGRAM}" "${PROJECT_SOURCE_DIR}/vcpkg/check.sh")
add_test(NAME package.static_chat COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/static_chat.sh"
                                          "${PROJECT_SOURCE_DIR}" "${work}")
foreach(check IN ITEMS lintian bootstrap clean_root image)
  add_test(NAME package.debian.${check} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/debian.sh" ${check} "${work}")
  list(APPEND package_tests package.debian.${check})
endforeach()
set_tests_properties(package.debian.bootstrap PROPERTIES FIXTURES_SETUP lockstep_debian_root)
set_tests_properties(package.debian.clean_root package.debian.image PROPERTIES FIXTURES_REQUIRED lockstep_debian_root)

add_test(NAME package.registries COMMAND "${LOCKSTEP_PYTHON}" -B "${PROJECT_SOURCE_DIR}/scripts/registries/tests/generate_test.py")
list(APPEND package_tests package.registries package.versions package.conan package.vcpkg package.static_chat)

set_tests_properties(
  ${package_tests}
  PROPERTIES LABELS package
             TIMEOUT 1800
             SKIP_RETURN_CODE 77
             ENVIRONMENT "CXX=${CMAKE_CXX_COMPILER}")
# The longest one starts first.
set_tests_properties(package.debian.bootstrap package.debian.clean_root PROPERTIES COST 1000)
