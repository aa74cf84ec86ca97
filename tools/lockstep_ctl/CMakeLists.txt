add_executable(lockstep-ctl commands.cpp lockstep_ctl.cpp route.cpp service_commands.cpp)
target_link_libraries(lockstep-ctl PRIVATE lockstep_examples_json lockstep_examples_common)
lockstep_join_files(lockstep-ctl)
