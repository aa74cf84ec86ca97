# sim_run, and a test for each scenario that it knows, with LOCKSTEP_SIM_SEEDS seeds.

# A world runs on one thread; what runs several of them side by side is tested by tests/sim/explore.cpp.
if(LOCKSTEP_SANITIZE STREQUAL "thread")
  return()
endif()

find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)

set(default_seeds 100)
if(LOCKSTEP_SANITIZE OR CMAKE_BUILD_TYPE STREQUAL "Debug")
  set(default_seeds 20)
endif()
set(LOCKSTEP_SIM_SEEDS ${default_seeds} CACHE STRING "How many seeds of each scenario the tests run")

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
get_target_property(simulator_sources lockstep_compiled_sim SOURCES)  # compiled again, from the hooked headers
add_executable(sim_run ${sources} ${simulator_sources})
set(scenario_sources ${sources})
list(FILTER scenario_sources EXCLUDE REGEX "/(main|mutant_table|report)\\.cpp$")
lockstep_join_files(sim_run scenarios ${scenario_sources})
lockstep_join_files(sim_run program main.cpp mutant_table.cpp report.cpp)
target_link_libraries(sim_run PRIVATE lockstep::lockstep CLI11::CLI11 nlohmann_json::nlohmann_json)
target_include_directories(sim_run PRIVATE "${CMAKE_CURRENT_SOURCE_DIR}" "${lockstep_hooked}/examples"
                                           "${PROJECT_SOURCE_DIR}/examples")
# A new hooked copy hides a header without changing it. The hash makes the build notice.
string(MD5 hooked_files "${lockstep_hooked_files}")
target_compile_definitions(sim_run PRIVATE LOCKSTEP_MUTANTS LOCKSTEP_SEPARATE_SIMULATOR LOCKSTEP_HOOKED_FILES=${hooked_files})
if(LOCKSTEP_SANITIZE)
  target_compile_options(sim_run PRIVATE -O1)  # it runs for longer than that takes to compile
  if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND LOCKSTEP_SANITIZE MATCHES "address")
    target_compile_options(sim_run PRIVATE -fsanitize-address-outline-instrumentation)
  endif()
endif()

# The scenarios are found in their sources, by the line that makes them: return {"log", "a log is …
foreach(source IN LISTS sources)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${source}")
  file(STRINGS "${source}" scenarios REGEX "return {\"[a-z_]+\", \"")
  list(TRANSFORM scenarios REPLACE ".*return {\"([a-z_]+)\", .*" "\\1")
  list(REMOVE_ITEM scenarios canary)
  foreach(scenario IN LISTS scenarios)
    add_test(NAME sim.${scenario} COMMAND sim_run --scenario ${scenario} --seeds ${LOCKSTEP_SIM_SEEDS})
    set_tests_properties(sim.${scenario} PROPERTIES LABELS sim TIMEOUT 1800)
  endforeach()
endforeach()

add_test(NAME sim.canary COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_canary.sh" "$<TARGET_FILE:sim_run>")
add_test(NAME sim.command_line COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_command_line.sh" "$<TARGET_FILE:sim_run>")
add_test(NAME sim.catalogue COMMAND "${lockstep_mutants}/check.sh")
set_tests_properties(sim.canary sim.catalogue sim.command_line PROPERTIES LABELS sim TIMEOUT 120)
if(NOT LOCKSTEP_SANITIZE)  # which places everything where it wants
  add_test(NAME sim.aslr COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/check_aslr.sh" "$<TARGET_FILE:sim_run>")
  set_tests_properties(sim.aslr PROPERTIES LABELS sim TIMEOUT 120 SKIP_RETURN_CODE 77)
endif()
