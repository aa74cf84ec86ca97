# The tests of the operator's pages. One of them by hand: LOCKSTEP_BIN=build/release/bin python3 test_backup.py -v
add_test(NAME operations.log_lines COMMAND python3 -B "${CMAKE_CURRENT_SOURCE_DIR}/test_log_lines.py")
set_tests_properties(operations.log_lines PROPERTIES LABELS unit.operations)

# They start every system, and check the page rather than the programs' memory use.
if(TARGET prkdb AND NOT LOCKSTEP_SANITIZE)
  lockstep_part_needs(operations lockstep_examples)
  foreach(topic IN ITEMS metrics backup replace full_disk certificates healing ctl names forwarding readiness
                         long_lines)
    add_test(NAME operations.${topic} COMMAND python3 -B "${CMAKE_CURRENT_SOURCE_DIR}/test_${topic}.py")
    set_tests_properties(operations.${topic} PROPERTIES LABELS e2e.operations TIMEOUT 600 COST 30 SKIP_RETURN_CODE 77
                                                        ENVIRONMENT "LOCKSTEP_BIN=${PROJECT_BINARY_DIR}/bin")
  endforeach()
endif()
