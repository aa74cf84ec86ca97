add_test(NAME docs.readme COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_readme.sh" "${PROJECT_SOURCE_DIR}")
add_test(NAME docs.examples COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_examples.sh" "${PROJECT_SOURCE_DIR}")
add_test(NAME docs.figures COMMAND python3 -B "${PROJECT_SOURCE_DIR}/bench/manual.py" --check)
add_test(NAME docs.tutorial_edits COMMAND python3 -B "${CMAKE_CURRENT_SOURCE_DIR}/follow_tutorial.py" --edits)
set_tests_properties(docs.readme docs.examples docs.figures docs.tutorial_edits PROPERTIES LABELS unit)

if(NOT LOCKSTEP_BUILD_EXAMPLES)
  return()
endif()

function(lockstep_add_page_test name label)
  add_test(NAME docs.${name} COMMAND ${ARGN})
  set_tests_properties(docs.${name} PROPERTIES LABELS ${label} TIMEOUT 600 COST 10)
endfunction()

set(examples "${PROJECT_SOURCE_DIR}/examples/small")
set(bin "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
foreach(example IN ITEMS blocks replicated_counter ordered_lines job_queue thermometer sharded_kv tasks)
  lockstep_add_page_test(${example} e2e.${example} "${examples}/${example}/check.sh" "${bin}/${example}")
endforeach()
lockstep_add_page_test(mirrored_log e2e.mirrored_log "${examples}/mirrored_log/check.sh" "${bin}/mirrored_log"
                       "${bin}/lockstep-log")
lockstep_part_needs(mirrored_log lockstep-log)
if(NOT LOCKSTEP_SANITIZE)  # their simulations take minutes there, and tests/scenarios runs more
  lockstep_add_page_test(lock_service e2e.lock_service "${examples}/lock_service/check.sh" "${bin}/lock_service"
                         "${bin}/simulated_locks" "${PROJECT_SOURCE_DIR}")
  lockstep_add_page_test(tickets sim.tickets "${examples}/tickets/check.sh" "${bin}/tickets" "${bin}/simulated_tickets"
                         "${PROJECT_SOURCE_DIR}/docs/simulation.md")
  lockstep_add_page_test(three_ways sim.three_ways "${examples}/three_ways/check.sh" "${bin}/three_ways"
                         "${PROJECT_SOURCE_DIR}/docs/engines.md")
  lockstep_add_page_test(upgraded_bank sim.upgraded_bank "${examples}/upgraded_bank/check.sh" "${bin}/upgraded_bank")
endif()
if(TARGET ledger AND NOT LOCKSTEP_SANITIZE)
  lockstep_add_page_test(ledger e2e.ledger "${examples}/ledger/check.sh" "${bin}/ledger" "${bin}/simulated_ledger")
endif()
lockstep_add_page_test(tls e2e python3 -B "${CMAKE_CURRENT_SOURCE_DIR}/reader.py" "${PROJECT_SOURCE_DIR}/docs/tls.md"
                       "${bin}")
lockstep_add_page_test(encrypted_examples e2e "${CMAKE_CURRENT_SOURCE_DIR}/encrypted_examples.sh" "${bin}")
lockstep_add_page_test(live_replication e2e.live_files "${PROJECT_SOURCE_DIR}/scripts/tests/test_live_replication.sh")
set_tests_properties(docs.live_replication PROPERTIES ENVIRONMENT "LIVE_BIN=${bin}")
lockstep_add_page_test(simulated_files sim.live_files simulated_files "$<IF:$<CONFIG:Debug>,6,40>")
lockstep_add_page_test(simulated_files_links sim.live_files simulated_files links)
