add_executable(lockstep-log diff.cpp dump.cpp lockstep_log.cpp segments.cpp service_records.cpp show.cpp verify.cpp)
target_link_libraries(lockstep-log PRIVATE lockstep_examples_json)
lockstep_join_files(lockstep-log)
