# sim_run, and a test for each scenario that it knows, with LOCKSTEP_SIM_SEEDS seeds.

# A world runs on one thread; what runs several of them side by side is tested by tests/sim/explore.cpp.
if(LOCKSTEP_SANITIZE STREQUAL "thread")
  return()
endif()

find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)

set(LOCKSTEP_SIM_SEEDS 20 CACHE STRING "How many seeds of each scenario the tests run")
set(life_seeds ${LOCKSTEP_SIM_SEEDS})
if(NOT LOCKSTEP_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
  set(life_seeds 200)
endif()
set(LOCKSTEP_LIFE_SEEDS ${life_seeds} CACHE STRING "The same for a group's life under each engine")

# With the mutants, the simulator and the blocks are compiled a second time, from the hooked headers.
string(COMPARE EQUAL "${CMAKE_BUILD_TYPE}" Release is_release)
option(LOCKSTEP_SIM_MUTANTS "Build sim_run with the deliberate bugs of tests/mutants" ${is_release})

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
add_executable(sim_run ${sources})
lockstep_part_needs(scenarios sim_run)

# Units of similar size, whose files share their templates. A file goes to the first whose pattern matches its name.
set(files_of_program "main|mutant_table|report")
set(files_of_raft "raft.*|sharded_kv")
set(files_of_life "lifetime|lifetime_programs")
set(files_of_engines "service_.*|visited_service|untyped_members|shared_port")
set(files_of_blocks ".*")
set(left ${sources})
foreach(unit IN ITEMS program raft life engines blocks)
  set(files ${left})
  list(FILTER files INCLUDE REGEX "/(${files_of_${unit}})\\.cpp$")
  list(REMOVE_ITEM left ${files})
  lockstep_join_files(sim_run ${unit} ${files})
  # Optimizing the reports, or scenarios that run a few seeds under a sanitizer, takes longer than it saves.
  if(LOCKSTEP_SANITIZE OR (unit STREQUAL "program" AND NOT is_release))
    set_source_files_properties("${PROJECT_BINARY_DIR}/joined/sim_run.${unit}.cpp" PROPERTIES COMPILE_OPTIONS -O0)
  endif()
endforeach()
lockstep_optimize_for_tests(sim_run)
target_compile_definitions(sim_run PRIVATE LOCKSTEP_SIMULATED)
target_link_libraries(sim_run PRIVATE CLI11::CLI11 nlohmann_json::nlohmann_json)
target_include_directories(sim_run PRIVATE "${CMAKE_CURRENT_SOURCE_DIR}" "${PROJECT_SOURCE_DIR}/examples")

if(LOCKSTEP_SIM_MUTANTS)
  foreach(library IN LISTS lockstep_simulator_libraries)
    target_sources(sim_run PRIVATE "$<TARGET_PROPERTY:lockstep_${library},SOURCES>")
  endforeach()
  target_link_libraries(sim_run PRIVATE lockstep::lockstep)
  target_include_directories(sim_run BEFORE PRIVATE "${lockstep_hooked}/examples")
  # A new hooked copy hides a header without changing it. The hash makes the build notice.
  string(MD5 hooked_files "${lockstep_hooked_files}")
  target_compile_definitions(sim_run PRIVATE LOCKSTEP_MUTANTS LOCKSTEP_SEPARATE_SIMULATOR LOCKSTEP_SEPARATE_SIMULATED_SHIPPING
                                             LOCKSTEP_HOOKED_FILES=${hooked_files})
else()
  target_link_libraries(sim_run PRIVATE lockstep_compiled_sim)
endif()

# The scenarios are found in their sources, by the line that makes them: return {"log", "a log is …
foreach(source IN LISTS sources)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${source}")
  file(STRINGS "${source}" scenarios REGEX "return {\"[a-z_]+\", \"")
  list(TRANSFORM scenarios REPLACE ".*return {\"([a-z_]+)\", .*" "\\1")
  list(REMOVE_ITEM scenarios canary)
  foreach(scenario IN LISTS scenarios)
    set(seeds ${LOCKSTEP_SIM_SEEDS})
    if(scenario MATCHES "^lifetime(_sequencer|_shipping)?$")
      set(seeds ${LOCKSTEP_LIFE_SEEDS})
    endif()
    add_test(NAME sim.${scenario} COMMAND sim_run --scenario ${scenario} --seeds ${seeds})
    set_tests_properties(sim.${scenario} PROPERTIES LABELS sim.scenarios TIMEOUT 1800 COST 20)
  endforeach()
endforeach()

add_test(NAME sim.canary COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_canary.sh" "$<TARGET_FILE:sim_run>")
add_test(NAME sim.command_line COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_command_line.sh" "$<TARGET_FILE:sim_run>")
add_test(NAME sim.catalogue COMMAND "${lockstep_mutants}/check.sh")
set_tests_properties(sim.canary sim.catalogue sim.command_line PROPERTIES LABELS sim.scenarios TIMEOUT 600 COST 20)
if(LOCKSTEP_SIM_MUTANTS)
  add_test(NAME sim.stopped_search COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_stopped_search.sh" "$<TARGET_FILE:sim_run>")
  set_tests_properties(sim.stopped_search PROPERTIES LABELS sim.scenarios TIMEOUT 600)
endif()
if(NOT LOCKSTEP_SANITIZE)  # which places everything where it wants
  add_test(NAME sim.aslr COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_aslr.sh" "$<TARGET_FILE:sim_run>")
  set_tests_properties(sim.aslr PROPERTIES LABELS sim.scenarios TIMEOUT 600 COST 20 SKIP_RETURN_CODE 77)
endif()

# The exhaustive search. Its mutants would trip the core's assertions before they break a rule.
if(NOT LOCKSTEP_SANITIZE AND NOT CMAKE_BUILD_TYPE STREQUAL "Quick")
  add_executable(raft_search raft_search/main.cpp)
  lockstep_part_needs(scenarios raft_search)
  target_link_libraries(raft_search PRIVATE lockstep::lockstep CLI11::CLI11)
  target_compile_options(raft_search PRIVATE -fno-access-control "$<$<CONFIG:Release>:-O1;-g0>")
  string(MD5 hooked_files "${lockstep_hooked_files}")
  target_compile_definitions(raft_search PRIVATE NDEBUG LOCKSTEP_MUTANTS LOCKSTEP_HOOKED_FILES=${hooked_files})
  add_test(NAME sim.raft_search COMMAND raft_search)
  add_test(NAME sim.raft_search_mutants COMMAND raft_search --mutants)
  set_tests_properties(sim.raft_search sim.raft_search_mutants PROPERTIES LABELS "sim.scenarios;search" TIMEOUT 600)

  add_executable(succession_search succession_search/main.cpp)
  lockstep_part_needs(scenarios succession_search)
  target_link_libraries(succession_search PRIVATE lockstep::lockstep)
  add_test(NAME sim.succession_search COMMAND succession_search)
  set_tests_properties(sim.succession_search PROPERTIES LABELS "sim.scenarios;search" TIMEOUT 600)
endif()

if(CMAKE_CROSSCOMPILING AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # At -O1 for ARM, g++ 12 reports the copy of an empty std::optional<bool>.
  target_compile_options(sim_run PRIVATE -Wno-maybe-uninitialized)
endif()
