# The Python client and lockstep-ctl against real members. One file by hand:
#   LOCKSTEP_BIN=build/quick/bin build/venv/bin/python3 tests/clients/test_failover.py -v
if(LOCKSTEP_SANITIZE)
  return()
endif()

# tests/portability runs it from other builds too.
add_executable(sample_service sample_service.cpp ../../examples/encrypted.cpp)
target_link_libraries(sample_service PRIVATE lockstep_compiled_sequencer lockstep::tls)
lockstep_use_precompiled(sample_service lockstep_tests_pch)
lockstep_join_files(sample_service)
if(NOT TARGET lockstep-ctl OR NOT TARGET lockstep-log OR NOT TARGET lock_service)
  return()
endif()

target_link_libraries(sample_service PRIVATE lockstep::program)
target_compile_definitions(sample_service PRIVATE SAMPLE_HAS_PROGRAM)
foreach(preloaded IN ITEMS slow_names no_direct_writes)
  add_library(${preloaded} MODULE ${preloaded}.cpp)
  target_link_libraries(${preloaded} PRIVATE ${CMAKE_DL_LIBS})
  set_target_properties(${preloaded} PROPERTIES LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")
endforeach()
lockstep_part_needs(clients sample_service slow_names no_direct_writes lock_service lockstep-ctl lockstep-log)
foreach(topic IN ITEMS values calls failover ctl identity load engines program formats interrupts processes network
                       asyncio changes settings forwarding backup disks)
  add_test(NAME clients.${topic} COMMAND "${LOCKSTEP_PYTHON}" -B "${CMAKE_CURRENT_SOURCE_DIR}/test_${topic}.py")
  set_tests_properties(clients.${topic} PROPERTIES LABELS e2e.clients TIMEOUT 600 COST 20 SKIP_RETURN_CODE 77
                                                   ENVIRONMENT "LOCKSTEP_BIN=${PROJECT_BINARY_DIR}/bin")
endforeach()
