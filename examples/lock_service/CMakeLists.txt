if(LOCKSTEP_SANITIZE)  # no test runs them there
  return()
endif()
add_executable(lock_service lock_service.cpp)
add_executable(simulated_locks simulated_locks.cpp)
target_link_libraries(lock_service PRIVATE lockstep_compiled lockstep_examples_encrypted)
target_link_libraries(simulated_locks PRIVATE lockstep_compiled_sim)
target_compile_options(simulated_locks PRIVATE "$<$<CONFIG:Release>:-O1;-g0>")  # compiling takes longer than its test
