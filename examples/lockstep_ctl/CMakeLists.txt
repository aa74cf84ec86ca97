add_library(lockstep_ctl_json STATIC json_values.cpp)
target_link_libraries(lockstep_ctl_json PUBLIC lockstep_examples_common)

add_executable(lockstep-ctl commands.cpp lockstep_ctl.cpp route.cpp service_commands.cpp)
target_link_libraries(lockstep-ctl PRIVATE lockstep_ctl_json)
lockstep_join_files(lockstep-ctl)
