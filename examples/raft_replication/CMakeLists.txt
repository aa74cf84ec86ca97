# What both programs and the tests need of the example.
add_library(raft_replication STATIC asking.cpp command.cpp events.cpp methods.cpp replica.cpp requests.cpp status.cpp
                                    tables.cpp)
target_link_libraries(raft_replication PUBLIC lockstep_examples_common)
lockstep_join_files(raft_replication)

add_executable(raft_node http.cpp metrics.cpp node_flags.cpp node_program.cpp raft_node.cpp shell.cpp)
lockstep_add_page(raft_node)
lockstep_join_files(raft_node)
target_link_libraries(raft_node PRIVATE raft_replication)

add_executable(raft_ctl ctl_ask.cpp ctl_bench.cpp ctl_pairs.cpp ctl_watch.cpp raft_ctl.cpp)
target_link_libraries(raft_ctl PRIVATE raft_replication lockstep_examples_load)
lockstep_join_files(raft_ctl)
