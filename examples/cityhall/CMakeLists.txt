add_executable(
  cityhall bench.cpp calls.cpp client.cpp command_line.cpp inspect.cpp leader_program.cpp main.cpp node_program.cpp
           positions.cpp replica_program.cpp status.cpp)
target_link_libraries(cityhall PRIVATE lockstep_examples_basics lockstep_examples_load monitoring)
lockstep_join_files(cityhall)
