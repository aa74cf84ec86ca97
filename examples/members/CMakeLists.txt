# Membership changes for live files and the chat: a node's side, and the commands.
add_library(lockstep_examples_members STATIC commands.cpp exchange.cpp registrar.cpp)
target_link_libraries(lockstep_examples_members PUBLIC lockstep_examples_common PRIVATE raft_replication)
lockstep_join_files(lockstep_examples_members)
