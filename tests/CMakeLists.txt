# Drop a file and it is built. A *part* is a folder of tests/, examples/, examples/small/ or tools/:
#   tests/<part>/*.cpp, examples/<part>/tests/*.cpp      into <part>_tests
#   tests/e2e/*.cpp, examples/<part>/tests/e2e/*.cpp     into <part>_e2e, which starts the real programs
#   tests/allocation/*.cpp                               into lockstep_allocation_tests, which replaces malloc
#   tests/scenarios/*.cpp                                into sim_run, which runs them under the simulator
# tests/support/*.hpp is on the include path, and pch.hpp there is precompiled.
#
# A test's label is its kind: unit, e2e, sim, fuzz, headers or package. In a part it is KIND.PART, and the target
# lockstep_part_PART builds what these tests need. `./dev test PART` uses both.

cmake_minimum_required(VERSION 4.4)

find_package(GTest REQUIRED)
include(GoogleTest)
find_program(BASH_PROGRAM bash REQUIRED)

lockstep_add_precompiled(lockstep_tests_pch support/pch.hpp)
target_compile_definitions(lockstep_tests_pch PUBLIC LOCKSTEP_SEPARATE_SHIPPING LOCKSTEP_SEPARATE_SIMULATOR
                                                     LOCKSTEP_SEPARATE_SIMULATED_SHIPPING)
target_link_libraries(lockstep_tests_pch PUBLIC GTest::gmock GTest::gtest)
target_include_directories(lockstep_tests_pch PUBLIC . support e2e "${PROJECT_SOURCE_DIR}/examples")
target_compile_options(lockstep_tests_pch PUBLIC "${lockstep_quick_to_compile}")

configure_file(support/paths.cpp.in lockstep_units/paths.cpp @ONLY)
add_library(lockstep_tests_main STATIC EXCLUDE_FROM_ALL "${CMAKE_CURRENT_BINARY_DIR}/lockstep_units/paths.cpp")
target_include_directories(lockstep_tests_main PRIVATE support)
target_link_libraries(lockstep_tests_main PUBLIC GTest::gtest_main)

function(lockstep_part_needs part)
  if(NOT TARGET lockstep_part_${part})
    add_custom_target(lockstep_part_${part})
  endif()
  add_dependencies(lockstep_part_${part} ${ARGN})
endfunction()

# The tests of several parts in one program, for --gtest_filter. ctest does not run it.
foreach(whole IN ITEMS lockstep_tests lockstep_examples_tests lockstep_e2e)
  add_executable(${whole} EXCLUDE_FROM_ALL)
  if(CMAKE_BUILD_TYPE STREQUAL "Release")
    set_target_properties(${whole} PROPERTIES EXCLUDE_FROM_ALL OFF)
  endif()
  target_link_libraries(${whole} PRIVATE lockstep_tests_main)
  target_sources(${whole} PRIVATE "${CMAKE_CURRENT_BINARY_DIR}/lockstep_units/lockstep_tests_pch.cpp")  # it is empty
endforeach()

# Builds SOURCES as the library `program`_objects, links them as `program` and into WHOLE, and registers their tests.
function(lockstep_add_tests program kind part)
  cmake_parse_arguments(PARSE_ARGV 3 with "" "WHOLE" "SOURCES;LIBRARIES")
  add_library(${program}_objects OBJECT ${with_SOURCES})
  target_link_libraries(${program}_objects PUBLIC ${with_LIBRARIES})
  lockstep_use_precompiled(${program}_objects lockstep_tests_pch)
  add_executable(${program})
  target_link_libraries(${program} PRIVATE ${program}_objects lockstep_tests_main)
  if(with_WHOLE)
    target_link_libraries(${with_WHOLE} PRIVATE ${program}_objects)
  endif()
  lockstep_part_needs(${part} ${program})

  if(kind STREQUAL "e2e")  # first: most of their time is waiting, which the other tests fill
    set(properties TIMEOUT 600 COST 10)
  else()
    set(properties TIMEOUT 300)
  endif()
  if((LOCKSTEP_SANITIZE OR CMAKE_CROSSCOMPILING) AND kind STREQUAL "unit")
    # A program with sanitizers or under an emulator takes long to start: many tests share a process.
    foreach(shard IN ITEMS 0 1)
      add_test(NAME ${program}.shard_${shard} COMMAND ${program} --gtest_brief=1)
      set_tests_properties(
        ${program}.shard_${shard} PROPERTIES LABELS unit.${part} TIMEOUT 1200 COST 20
                                             ENVIRONMENT "GTEST_TOTAL_SHARDS=2;GTEST_SHARD_INDEX=${shard}")
    endforeach()
  else()
    gtest_discover_tests(${program} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60
                         PROPERTIES LABELS ${kind}.${part} ${properties})
  endif()
endfunction()

# The files of a folder. ThreadSanitizer gets only those in which a thread can run.
function(lockstep_find_tests result folder)
  file(GLOB sources CONFIGURE_DEPENDS ${folder}/*.cpp)
  if(LOCKSTEP_SANITIZE MATCHES "thread")
    foreach(source IN LISTS sources)
      file(STRINGS ${source} lines_with_threads REGEX "real::env|std::j?thread|thread_pool")
      if(NOT lines_with_threads)
        list(REMOVE_ITEM sources ${source})
      endif()
    endforeach()
  endif()
  set(${result} ${sources} PARENT_SCOPE)
endfunction()

# --- The blocks ---------------------------------------------------------------------------------------------------

# Each links only the compiled libraries that it needs, and so does not wait for the others.
set(libraries_of_any lockstep_compiled_sim_blocks)
foreach(block IN ITEMS env run tls)
  set(libraries_of_${block} lockstep::tls)
endforeach()
foreach(block IN ITEMS host mux quorum raft storage)
  set(libraries_of_${block} lockstep_compiled_sim_raft)
endforeach()
foreach(block IN ITEMS cancellation election membership sequencer service shipping state traces)
  set(libraries_of_${block} lockstep_compiled_sim)
endforeach()

# These are too large for one unit. A group has the files whose names begin with its expression.
set(groups_of_raft core node)
set(groups_of_service clients)
set(files_of_core core)
set(files_of_node node)
set(files_of_clients "command|request|session|thread_client|watch")

file(GLOB blocks CONFIGURE_DEPENDS LIST_DIRECTORIES true RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}" *)
list(REMOVE_ITEM blocks support allocation clients deploy docs e2e fuzz headers histories mutants operations package
     portability released scenarios)
foreach(block IN LISTS blocks)
  lockstep_find_tests(sources ${block})
  if(NOT sources)
    continue()
  endif()
  lockstep_add_tests(${block}_tests unit ${block} WHOLE lockstep_tests SOURCES ${sources}
                     LIBRARIES ${libraries_of_${block}} ${libraries_of_any})
  foreach(group IN LISTS groups_of_${block})
    set(files ${sources})
    list(FILTER files INCLUDE REGEX "/(${files_of_${group}})[a-z_]*\\.cpp$")
    lockstep_join_files(${block}_tests_objects ${group} ${files})
    list(REMOVE_ITEM sources ${files})
  endforeach()
  lockstep_join_files(${block}_tests_objects rest ${sources})
endforeach()

if(TARGET log_tests)
  foreach(shard IN ITEMS 0 1)
    add_test(NAME log_tests.with_direct_writes_${shard} COMMAND log_tests --gtest_brief=1)
    set_tests_properties(
      log_tests.with_direct_writes_${shard}
      PROPERTIES LABELS unit.log TIMEOUT 1200 COST 20
                 ENVIRONMENT "LOCKSTEP_DIRECT_WRITES=1;GTEST_TOTAL_SHARDS=2;GTEST_SHARD_INDEX=${shard}")
  endforeach()
endif()

if(NOT LOCKSTEP_SANITIZE)  # a sanitizer brings its own allocator
  lockstep_find_tests(sources allocation)
  lockstep_add_tests(lockstep_allocation_tests unit allocation SOURCES ${sources} LIBRARIES lockstep_compiled)
  if(LOCKSTEP_BUILD_EXAMPLES)
    target_sources(lockstep_allocation_tests_objects PRIVATE ../examples/raft_replication/tests/allocation/put.cpp)
    target_link_libraries(lockstep_allocation_tests_objects PUBLIC raft_replication)
  endif()
  if(CMAKE_BUILD_TYPE STREQUAL "Release")
    # The promise is about a release. Options of a source file come last, after the -Og of the other tests.
    get_target_property(sources lockstep_allocation_tests_objects SOURCES)
    set_source_files_properties(${sources} PROPERTIES COMPILE_OPTIONS -O2)
    set_target_properties(lockstep_allocation_tests_objects PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  endif()
endif()

# --- The examples -------------------------------------------------------------------------------------------------

set(libraries_of_chat chat chat_client)
set(libraries_of_cityhall lockstep_compiled)
set(libraries_of_kit lockstep_examples_common lockstep_examples_load monitoring)
set(libraries_of_live_files live_files)
set(libraries_of_lockstep_ctl lockstep_examples_json lockstep_examples_common)
set(libraries_of_prkdb prkdb_simulated)
set(libraries_of_raft_replication raft_replication)
set(e2e_libraries_of_chat chat chat_client)
set(e2e_libraries_of_live_files live_files)
set(e2e_libraries_of_raft_replication raft_replication lockstep_compiled_sim_blocks)  # it checks linearizability

set(examples ${lockstep_program_folders})
if(NOT LOCKSTEP_BUILD_EXAMPLES)
  set(examples "")
elseif(NOT TARGET prkdb)
  list(REMOVE_ITEM examples prkdb)
endif()
foreach(example IN LISTS examples)
  set(folder "${lockstep_folder_of_${example}}/tests")
  file(GLOB_RECURSE checks "${folder}/*.cpp" "${folder}/*.py" "${lockstep_folder_of_${example}}/check.sh")
  if(TARGET lockstep_example_${example} AND checks)
    lockstep_part_needs(${example} lockstep_example_${example})
  endif()

  lockstep_find_tests(sources "${folder}")
  if(sources)
    set(whole WHOLE lockstep_examples_tests)
    if(example STREQUAL "prkdb")  # it is compiled for another environment
      set(whole "")
    endif()
    lockstep_add_tests(${example}_tests unit ${example} ${whole} SOURCES ${sources}
                       LIBRARIES ${libraries_of_${example}})
    lockstep_join_files(${example}_tests_objects)
  endif()

  file(GLOB sources CONFIGURE_DEPENDS "${folder}/e2e/*.cpp")
  if(sources AND LOCKSTEP_BUILD_EXAMPLES)
    lockstep_add_tests(${example}_e2e e2e ${example} WHOLE lockstep_e2e SOURCES ${sources}
                       LIBRARIES ${e2e_libraries_of_${example}} lockstep_examples_basics)
    lockstep_join_files(${example}_e2e_objects)
  endif()
endforeach()

if(LOCKSTEP_BUILD_EXAMPLES)
  file(GLOB sources CONFIGURE_DEPENDS e2e/*.cpp e2e/support/*.cpp)
  lockstep_add_tests(programs_e2e e2e e2e WHOLE lockstep_e2e SOURCES ${sources} LIBRARIES chat_protocol raft_replication)
  lockstep_join_files(programs_e2e_objects)
  add_dependencies(programs_e2e lockstep_examples)
  add_dependencies(lockstep_e2e lockstep_examples)
endif()

if(LOCKSTEP_BUILD_EXAMPLES AND NOT LOCKSTEP_SANITIZE)  # for e2e/released.cpp and upgrade.cpp
  add_executable(stored_states released/stored_states.cpp)
  target_link_libraries(stored_states PRIVATE lockstep_compiled_sequencer)
  lockstep_use_precompiled(stored_states lockstep_tests_pch)
  add_dependencies(programs_e2e stored_states sample_service)
endif()

if(TARGET raft_node)  # for ./dev histories
  add_executable(batched_clients EXCLUDE_FROM_ALL histories/batched.cpp)
  target_link_libraries(batched_clients PRIVATE lockstep_examples_common)
endif()

if(TARGET prkdb)
  file(GLOB prkdb_scripts CONFIGURE_DEPENDS ../examples/prkdb/tests/e2e/test_*.py)
  if(NOT CMAKE_BUILD_TYPE STREQUAL "Release")  # unoptimized, its 300 MB of JSON take longer than any other test
    list(FILTER prkdb_scripts EXCLUDE REGEX "/test_memory\\.py$")
  endif()
  foreach(script IN LISTS prkdb_scripts)
    get_filename_component(name ${script} NAME_WE)
    add_test(NAME prkdb.${name} COMMAND python3 -B ${script} -v)
    set_tests_properties(prkdb.${name} PROPERTIES LABELS e2e.prkdb TIMEOUT 1200 COST 30
                                                  ENVIRONMENT "PRKDB_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  endforeach()
endif()

function(lockstep_add_demo_test name example)
  if(example IN_LIST examples)
    add_test(NAME demo.${name} COMMAND "${PROJECT_SOURCE_DIR}/scripts/tests/test_demo.sh"
                                       "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}" ${name})
    set_tests_properties(demo.${name} PROPERTIES LABELS e2e.${example} TIMEOUT 600 COST 10)
  endif()
endfunction()
foreach(example IN ITEMS cityhall chat raft_replication prkdb live_files)
  lockstep_add_demo_test(${example} ${example})
endforeach()
lockstep_add_demo_test(endings raft_replication)

add_test(NAME release.stages COMMAND "${PROJECT_SOURCE_DIR}/scripts/tests/test_release.sh")
add_test(NAME dev.other_systems COMMAND "${PROJECT_SOURCE_DIR}/scripts/tests/test_dev.sh")
set_tests_properties(release.stages dev.other_systems PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77)

# The Python into which ./dev installs the packages of pyproject.toml.
find_program(LOCKSTEP_PYTHON python3 HINTS "${PROJECT_SOURCE_DIR}/build/venv/bin" NO_CACHE)

add_subdirectory(clients)
add_subdirectory(docs)
add_subdirectory(scenarios)
add_subdirectory(headers)
add_subdirectory(package)
add_subdirectory(portability)
add_subdirectory(deploy)
add_subdirectory(operations)
