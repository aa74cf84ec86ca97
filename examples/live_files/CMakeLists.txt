# What needs no environment.
set(pure acl.cpp content_hash.cpp deletions.cpp history.cpp ignore.cpp machine.cpp merge.cpp moment.cpp old_records.cpp
         placing.cpp posix_folder.cpp proposer.cpp reading.cpp recent_contents.cpp seen.cpp store.cpp tree.cpp
         unfinished.cpp watch_table.cpp)
add_library(live_files STATIC ${pure})
target_link_libraries(live_files PUBLIC lockstep_examples_common)
lockstep_join_files(live_files)

# What is compiled for real::env, and again for the simulator.
set(replica doubts.cpp download.cpp folder_renames.cpp host.cpp inbox.cpp methods.cpp old_versions.cpp outbox.cpp
            replica.cpp restart.cpp restore.cpp scanner.cpp seen_journal.cpp transfers.cpp)

add_executable(live_node ${replica} directories.cpp live_node.cpp node.cpp promotion.cpp status.cpp watcher.cpp)
target_link_libraries(live_node PRIVATE live_files lockstep_examples_members)
lockstep_add_page(live_node)
lockstep_join_files(live_node)

add_executable(live_ctl ctl_copy.cpp ctl_history.cpp ctl_status.cpp live_ctl.cpp)
target_link_libraries(live_ctl PRIVATE live_files lockstep_examples_members)
lockstep_join_files(live_ctl)

set(simulation simulation/links.cpp simulation/memory_disk.cpp simulation/simulated_files.cpp)
add_executable(simulated_files ${replica} ${simulation})
target_compile_definitions(simulated_files PRIVATE LOCKSTEP_SIMULATED)
target_link_libraries(simulated_files PRIVATE live_files lockstep_compiled_sim_raft)
lockstep_optimize_for_tests(simulated_files)
if(LOCKSTEP_SANITIZE)  # optimizing it would take longer than its few seeds do
  target_compile_options(simulated_files PRIVATE -O0)
endif()
lockstep_join_files(simulated_files)

# The same with the bugs of tests/mutants/live_files.mutants. `./dev release` expects it to fail with each.
if(LOCKSTEP_BUILD_TESTS)
  set(hooked "")
  foreach(file IN LISTS pure replica)
    if("examples/live_files/${file}" IN_LIST lockstep_hooked_files)
      set(file "${lockstep_hooked}/examples/live_files/${file}")
    endif()
    list(APPEND hooked "${file}")
  endforeach()
  add_executable(simulated_files_mutant EXCLUDE_FROM_ALL ${hooked} ${simulation})
  set_target_properties(simulated_files_mutant PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
  target_compile_definitions(simulated_files_mutant PRIVATE LOCKSTEP_SIMULATED)
  target_compile_options(simulated_files_mutant PRIVATE -O1 -g0 -w  # the copies have a pragma for headers
                         "SHELL:-include ${CMAKE_CURRENT_SOURCE_DIR}/simulation/planted.hpp")
  target_link_libraries(simulated_files_mutant PRIVATE lockstep_examples_common lockstep_compiled_sim_raft)
  lockstep_join_files(simulated_files_mutant)
endif()
