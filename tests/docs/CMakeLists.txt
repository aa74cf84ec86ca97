add_test(NAME docs.readme COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_readme.sh" "${PROJECT_SOURCE_DIR}")
set_tests_properties(docs.readme PROPERTIES LABELS unit)

# Takes minutes under a sanitizer, and tests/scenarios runs more there.
if(LOCKSTEP_BUILD_EXAMPLES AND NOT LOCKSTEP_SANITIZE)
  add_test(NAME docs.tickets COMMAND "${PROJECT_SOURCE_DIR}/examples/tickets/check.sh" "$<TARGET_FILE:tickets>"
                                     "$<TARGET_FILE:simulated_tickets>" "${PROJECT_SOURCE_DIR}/docs/simulation.md")
  set_tests_properties(docs.tickets PROPERTIES LABELS sim TIMEOUT 600)
  add_test(NAME docs.tls COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/run_page.sh" "${PROJECT_SOURCE_DIR}/docs/tls.md"
                                 "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  set_tests_properties(docs.tls PROPERTIES LABELS e2e TIMEOUT 300)
  add_test(NAME docs.live_replication COMMAND "${PROJECT_SOURCE_DIR}/scripts/tests/test_live_replication.sh")
  # Its ports are those of the README: where another process has one, it is skipped.
  set_tests_properties(docs.live_replication PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 3
                                                        ENVIRONMENT "LIVE_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  add_test(NAME docs.lock_service COMMAND "${PROJECT_SOURCE_DIR}/examples/lock_service/check.sh"
                                          "$<TARGET_FILE:lock_service>" "$<TARGET_FILE:simulated_locks>"
                                          "${PROJECT_SOURCE_DIR}")
  set_tests_properties(docs.lock_service PROPERTIES LABELS e2e TIMEOUT 300)
  foreach(example IN ITEMS replicated_counter ordered_lines job_queue thermometer sharded_kv)
    add_test(NAME docs.${example} COMMAND "${PROJECT_SOURCE_DIR}/examples/${example}/check.sh"
                                          "$<TARGET_FILE:${example}>")
    set_tests_properties(docs.${example} PROPERTIES LABELS e2e TIMEOUT 300)
  endforeach()
  add_test(NAME docs.mirrored_log COMMAND "${PROJECT_SOURCE_DIR}/examples/mirrored_log/check.sh"
                                          "$<TARGET_FILE:mirrored_log>" "$<TARGET_FILE:lockstep-log>")
  add_test(NAME docs.encrypted_examples COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/encrypted_examples.sh"
                                                "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  set_tests_properties(docs.encrypted_examples docs.mirrored_log PROPERTIES LABELS e2e TIMEOUT 300)
endif()

if(LOCKSTEP_BUILD_EXAMPLES)
  add_test(NAME docs.simulated_files COMMAND simulated_files "$<IF:$<CONFIG:Release>,200,6>")
  set_tests_properties(docs.simulated_files PROPERTIES LABELS sim TIMEOUT 600)
endif()
