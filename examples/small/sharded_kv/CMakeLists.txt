add_executable(sharded_kv backup.cpp commands.cpp main.cpp node.cpp)
target_link_libraries(sharded_kv PRIVATE lockstep_examples_common lockstep_examples_load monitoring)
lockstep_join_files(sharded_kv)
