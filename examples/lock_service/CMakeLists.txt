if(LOCKSTEP_SANITIZE)  # no test runs them there
  return()
endif()
add_executable(lock_service lock_service.cpp)
add_executable(simulated_locks simulated_locks.cpp)
target_link_libraries(lock_service PRIVATE lockstep_compiled lockstep_examples_encrypted)
target_link_libraries(simulated_locks PRIVATE lockstep::lockstep)
