# The files in deploy/ are valid, and the programs run as they say. Label: package.

add_test(NAME deploy.schemas COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/schemas.sh" "${PROJECT_VERSION}")
set(deploy_tests deploy.schemas)

if(LOCKSTEP_BUILD_EXAMPLES)
  foreach(system IN ITEMS cityhall chat raft prkdb live)
    add_test(NAME deploy.${system} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/run.sh"
                                           "${PROJECT_BINARY_DIR}/bin" ${system})
    list(APPEND deploy_tests deploy.${system})
  endforeach()
endif()

set_tests_properties(${deploy_tests} PROPERTIES LABELS package TIMEOUT 600 SKIP_RETURN_CODE 77)
