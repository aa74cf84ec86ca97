if(LOCKSTEP_SANITIZE)  # no test runs them there
  return()
endif()
add_executable(tickets tickets.cpp)
add_executable(simulated_tickets simulated_tickets.cpp)
target_link_libraries(tickets PRIVATE lockstep_compiled lockstep_examples_encrypted)
target_link_libraries(simulated_tickets PRIVATE lockstep_compiled_sim)
