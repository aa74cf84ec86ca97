add_executable(sharded_kv commands.cpp main.cpp node.cpp)
target_link_libraries(sharded_kv PRIVATE raft_replication lockstep_examples_load monitoring)
lockstep_join_files(sharded_kv)
