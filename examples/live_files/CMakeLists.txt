# What runs in live_node and in the simulator.
add_library(
  live_files STATIC
  backups.cpp content_hash.cpp download.cpp folder_renames.cpp history.cpp ignore.cpp inbox.cpp machine.cpp moment.cpp
  old_versions.cpp outbox.cpp placing.cpp posix_folder.cpp proposer.cpp reading.cpp recent_contents.cpp replica.cpp
  restore.cpp scanner.cpp seen.cpp store.cpp transfers.cpp tree.cpp)
target_link_libraries(live_files PUBLIC lockstep_examples_common)
lockstep_join_files(live_files)

add_executable(live_node directories.cpp live_node.cpp node.cpp promotion.cpp status.cpp watcher.cpp)
target_link_libraries(live_node PRIVATE live_files lockstep_examples_members raft_replication)
lockstep_add_page(live_node)
lockstep_join_files(live_node)

add_executable(live_ctl ctl_copy.cpp ctl_history.cpp ctl_status.cpp live_ctl.cpp)
target_link_libraries(live_ctl PRIVATE live_files lockstep_examples_members)
lockstep_join_files(live_ctl)

add_executable(simulated_files simulation/memory_disk.cpp simulation/simulated_files.cpp)
target_link_libraries(simulated_files PRIVATE live_files lockstep_compiled_sim_raft)
lockstep_optimize_for_tests(simulated_files)
lockstep_join_files(simulated_files)
