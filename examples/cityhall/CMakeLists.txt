add_executable(cityhall client.cpp inspect.cpp main.cpp node_program.cpp positions.cpp status.cpp)
target_link_libraries(cityhall PRIVATE lockstep_examples_basics lockstep_examples_load monitoring)
lockstep_join_files(cityhall)

if(LOCKSTEP_BUILD_TESTS)
  add_test(NAME cityhall.test_failovers COMMAND python3 -B "${CMAKE_CURRENT_SOURCE_DIR}/tests/e2e/test_failovers.py" -v)
  set_tests_properties(cityhall.test_failovers PROPERTIES LABELS e2e.cityhall TIMEOUT 1200 COST 30
                                                          ENVIRONMENT "CITYHALL_BIN=$<TARGET_FILE_DIR:cityhall>")
endif()
