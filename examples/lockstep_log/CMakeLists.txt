add_executable(lockstep-log diff.cpp dump.cpp lockstep_log.cpp segments.cpp show.cpp verify.cpp)
target_link_libraries(lockstep-log PRIVATE lockstep_examples_basics)
lockstep_join_files(lockstep-log)
