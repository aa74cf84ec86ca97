# Drop a folder into examples/, examples/small/ or tools/, and it is built:
#   <name>/CMakeLists.txt  is added
#   <name>/<name>.cpp      without a CMakeLists.txt becomes the program <name>
# The target lockstep_examples builds every program below, and lockstep_example_<name> those of one folder.
# lockstep_real_examples builds those without the simulator. All of them start from the precompiled kit/pch.hpp.

find_package(CLI11 REQUIRED)
find_package(spdlog REQUIRED)
find_package(fmt REQUIRED)
find_package(nlohmann_json REQUIRED)
find_path(libedit_INCLUDE_DIR histedit.h REQUIRED)
find_library(libedit_LIBRARY edit REQUIRED)

set(log_libraries spdlog::spdlog fmt::fmt)
set(editor_libraries "${libedit_LIBRARY}")
if(LOCKSTEP_STATIC)
  # Debian has no static libraries of these two, and they can do without.
  set_target_properties(spdlog::spdlog_header_only PROPERTIES INTERFACE_LINK_LIBRARIES fmt::fmt-header-only)
  set(log_libraries spdlog::spdlog_header_only fmt::fmt-header-only)
  list(APPEND editor_libraries tinfo bsd md)
endif()

lockstep_add_precompiled(lockstep_examples_pch kit/pch.hpp)
target_include_directories(lockstep_examples_pch PUBLIC "${CMAKE_CURRENT_SOURCE_DIR}")
target_link_libraries(lockstep_examples_pch PUBLIC CLI11::CLI11 ${log_libraries} nlohmann_json::nlohmann_json)

# Gives the programs that begin with run(argc, argv, ...) their TLS flags.
add_library(lockstep_examples_encrypted OBJECT EXCLUDE_FROM_ALL encrypted.cpp)
target_link_libraries(lockstep_examples_encrypted PUBLIC lockstep::tls)

set(examples ${lockstep_program_folders})
if(LOCKSTEP_EXAMPLES)
  set(examples ${LOCKSTEP_EXAMPLES})
endif()
list(REMOVE_ITEM examples kit)
list(PREPEND examples kit)  # the others call its function

add_custom_target(lockstep_examples)
add_custom_target(lockstep_real_examples)
set(not_run_under_sanitizers simulated_ledger simulated_locks three_ways)
set(every_target lockstep_examples_encrypted)
foreach(example IN LISTS examples)
  if(NOT example IN_LIST lockstep_program_folders)
    continue()
  endif()
  set(folder "${lockstep_folder_of_${example}}")
  # A glob, so that a file that appears later is noticed.
  file(GLOB rules CONFIGURE_DEPENDS "${folder}/CMakeLists.txt")
  file(GLOB single_source CONFIGURE_DEPENDS "${folder}/${example}.cpp")
  if(rules)
    add_subdirectory("${folder}" ${example})
    get_property(targets DIRECTORY "${folder}" PROPERTY BUILDSYSTEM_TARGETS)
  elseif(single_source)
    add_executable(${example} ${single_source})
    target_link_libraries(${example} PRIVATE lockstep_compiled lockstep_examples_encrypted)
    set(targets ${example})
  else()
    continue()
  endif()
  list(REMOVE_ITEM targets lockstep_examples_common)  # it compiles nothing
  list(APPEND every_target ${targets})
  add_custom_target(lockstep_example_${example})
  add_dependencies(lockstep_examples lockstep_example_${example})
  foreach(target IN LISTS targets)
    get_target_property(type ${target} TYPE)
    get_target_property(libraries ${target} LINK_LIBRARIES)
    get_target_property(is_on_request ${target} EXCLUDE_FROM_ALL)
    if(LOCKSTEP_SANITIZE AND target IN_LIST not_run_under_sanitizers)
      set_target_properties(${target} PROPERTIES EXCLUDE_FROM_ALL ON)
    elseif(type STREQUAL "EXECUTABLE" AND NOT is_on_request)
      add_dependencies(lockstep_example_${example} ${target})
      if(NOT libraries MATCHES "lockstep_compiled_sim")
        add_dependencies(lockstep_real_examples ${target})
      endif()
    endif()
  endforeach()
endforeach()
foreach(target IN LISTS every_target)
  lockstep_use_precompiled(${target} lockstep_examples_pch)
endforeach()
if(TARGET ordered_lines)
  target_link_libraries(ordered_lines PRIVATE lockstep_compiled_sequencer)
endif()

# The programs for operators. `cmake --install BUILD --component tools` installs them; a plain install needs no build.
add_custom_target(lockstep_tools)
foreach(tool IN ITEMS chat_client_tui chat_load chat_log chat_node cityhall live_ctl live_node lockstep-ctl lockstep-log
                      prkdb raft_ctl raft_node sharded_kv)
  if(TARGET ${tool})
    add_dependencies(lockstep_tools ${tool})
    if(LOCKSTEP_INSTALL)
      install(TARGETS ${tool} COMPONENT tools EXCLUDE_FROM_ALL)
    endif()
  endif()
endforeach()
