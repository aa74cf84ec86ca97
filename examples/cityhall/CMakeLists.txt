add_executable(cityhall client.cpp inspect.cpp main.cpp node_program.cpp positions.cpp status.cpp)
target_link_libraries(cityhall PRIVATE lockstep_examples_basics lockstep_examples_load monitoring)
lockstep_join_files(cityhall)
