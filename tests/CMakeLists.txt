# Drop a file and it is built:
#   tests/<block>/*.cpp      into lockstep_tests
#   tests/allocation/*.cpp   into lockstep_allocation_tests, which replaces operator new
#   examples/*/tests/e2e/*.cpp, and tests/e2e/*.cpp for tests of several programs,
#                            into lockstep_e2e, which starts the real programs
#   examples/*/tests/*.cpp   into lockstep_examples_tests; PrkDB's into prkdb_tests, in the simulated environment
#   tests/scenarios/*.cpp    into sim_run, which runs them under the simulator
# tests/support/*.hpp is on the include path, and pch.hpp there is precompiled for all of them.
# Labels: unit, e2e, sim, fuzz (replayed corpora, see fuzz/), headers, package.

find_package(GTest REQUIRED)
include(GoogleTest)
find_program(BASH_PROGRAM bash REQUIRED)

# One precompiled header for all test executables.
add_library(lockstep_tests_pch OBJECT support/pch.cpp)
target_link_libraries(lockstep_tests_pch PUBLIC lockstep_compiled_sim GTest::gmock GTest::gtest)
target_include_directories(lockstep_tests_pch PUBLIC "${CMAKE_CURRENT_SOURCE_DIR}" "${CMAKE_CURRENT_SOURCE_DIR}/support")
target_precompile_headers(lockstep_tests_pch PRIVATE support/pch.hpp)
target_compile_options(lockstep_tests_pch PUBLIC "${lockstep_quick_to_compile}")

function(lockstep_add_tests target label timeout)
  add_executable(${target} ${ARGN})
  target_link_libraries(${target} PRIVATE lockstep_tests_pch GTest::gtest_main)
  target_precompile_headers(${target} REUSE_FROM lockstep_tests_pch)
  if(LOCKSTEP_SANITIZE AND label STREQUAL "unit")
    # A program with sanitizers takes long to start, compared with most tests: many tests share a process.
    set(shards 8)
    foreach(shard RANGE 1 ${shards})
      math(EXPR index "${shard} - 1")
      add_test(NAME ${target}.${shard}_of_${shards} COMMAND ${target} --gtest_brief=1)
      set_tests_properties(
        ${target}.${shard}_of_${shards}
        PROPERTIES LABELS ${label} TIMEOUT 600 ENVIRONMENT "GTEST_TOTAL_SHARDS=${shards};GTEST_SHARD_INDEX=${index}")
    endforeach()
    return()
  endif()
  gtest_discover_tests(
    ${target}
    DISCOVERY_MODE PRE_TEST
    DISCOVERY_TIMEOUT 60
    PROPERTIES LABELS ${label} TIMEOUT ${timeout})
endfunction()

set(folders_with_their_own_rules support allocation deploy docs e2e fuzz headers mutants operations package released
                                 scenarios)
file(GLOB blocks CONFIGURE_DEPENDS LIST_DIRECTORIES true RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}" *)
list(REMOVE_ITEM blocks ${folders_with_their_own_rules})
set(unit_sources "")
foreach(block IN LISTS blocks)
  file(GLOB sources CONFIGURE_DEPENDS ${block}/*.cpp)
  list(APPEND unit_sources ${sources})
endforeach()
# ThreadSanitizer has nothing to look for where no thread can run: it gets what uses the real environment or threads.
if(LOCKSTEP_SANITIZE MATCHES "thread")
  file(GLOB every_source CONFIGURE_DEPENDS ../examples/cityhall/tests/*.cpp)  # its store uses the disk threads
  list(APPEND every_source ${unit_sources})
  set(unit_sources "")
  foreach(source IN LISTS every_source)
    file(STRINGS ${source} lines_with_threads REGEX "real::env|std::j?thread|thread_pool")
    if(lines_with_threads)
      list(APPEND unit_sources ${source})
    endif()
  endforeach()
endif()
if(unit_sources)
  lockstep_add_tests(lockstep_tests unit 120 ${unit_sources})
  target_link_libraries(lockstep_tests PRIVATE lockstep::tls)
  target_include_directories(lockstep_tests PRIVATE "${PROJECT_SOURCE_DIR}/examples")  # the examples' own logic
  foreach(block IN LISTS blocks)
    set(joined ${unit_sources})
    list(FILTER joined INCLUDE REGEX "/tests/${block}/[^/]*$")
    if(block STREQUAL "raft")  # too large for one unit
      foreach(part IN ITEMS core node)
        set(joined_part ${joined})
        list(FILTER joined_part INCLUDE REGEX "/${part}[a-z_]*\\.cpp$")
        lockstep_join_files(lockstep_tests raft_${part} ${joined_part})
        list(REMOVE_ITEM joined ${joined_part})
      endforeach()
    endif()
    lockstep_join_files(lockstep_tests ${block} ${joined})
  endforeach()
endif()

# A sanitizer brings its own allocator.
file(GLOB allocation_sources CONFIGURE_DEPENDS allocation/*.cpp)
if(allocation_sources AND NOT LOCKSTEP_SANITIZE)
  lockstep_add_tests(lockstep_allocation_tests unit 120 ${allocation_sources})
  target_compile_options(lockstep_allocation_tests PRIVATE "$<$<CONFIG:Release>:-O2>")  # what is promised is of a release
  set_target_properties(lockstep_allocation_tests PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  if(LOCKSTEP_BUILD_EXAMPLES)
    target_sources(lockstep_allocation_tests PRIVATE ../examples/raft_replication/tests/allocation/put.cpp)
    target_link_libraries(lockstep_allocation_tests PRIVATE raft_replication)
  endif()
endif()

file(GLOB examples_sources CONFIGURE_DEPENDS ../examples/*/tests/*.cpp)
list(FILTER examples_sources EXCLUDE REGEX "/prkdb/tests/")
if(examples_sources AND LOCKSTEP_BUILD_EXAMPLES)
  lockstep_add_tests(lockstep_examples_tests unit 120 ${examples_sources})
  target_link_libraries(lockstep_examples_tests PRIVATE chat chat_client live_files lockstep_examples_load raft_replication)
  file(GLOB examples CONFIGURE_DEPENDS LIST_DIRECTORIES true RELATIVE "${PROJECT_SOURCE_DIR}/examples" ../examples/*)
  foreach(example IN LISTS examples)
    set(joined ${examples_sources})
    list(FILTER joined INCLUDE REGEX "/${example}/tests/")
    if(joined)
      lockstep_join_files(lockstep_examples_tests ${example} ${joined})
    endif()
  endforeach()
endif()

if(TARGET prkdb)
  file(GLOB prkdb_sources CONFIGURE_DEPENDS ../examples/prkdb/tests/*.cpp)
  lockstep_add_tests(prkdb_tests unit 300 ${prkdb_sources})
  target_link_libraries(prkdb_tests PRIVATE prkdb_simulated)
  lockstep_join_files(prkdb_tests)
  file(GLOB prkdb_scripts CONFIGURE_DEPENDS ../examples/prkdb/tests/e2e/test_*.py)
  foreach(script IN LISTS prkdb_scripts)
    get_filename_component(name ${script} NAME_WE)
    add_test(NAME prkdb.${name} COMMAND python3 ${script} -v)
    set_tests_properties(
      prkdb.${name} PROPERTIES LABELS e2e TIMEOUT 600 ENVIRONMENT "PRKDB_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  endforeach()
endif()

file(GLOB e2e_sources CONFIGURE_DEPENDS e2e/*.cpp e2e/support/*.cpp)
if(e2e_sources AND LOCKSTEP_BUILD_EXAMPLES)
  lockstep_add_tests(lockstep_e2e e2e 600 ${e2e_sources})
  target_link_libraries(lockstep_e2e PRIVATE chat_protocol raft_replication)
  target_compile_definitions(
    lockstep_e2e PRIVATE LOCKSTEP_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}"
                         LOCKSTEP_RELEASED_DATA="${CMAKE_CURRENT_SOURCE_DIR}/released")
  add_dependencies(lockstep_e2e lockstep_examples)
  target_include_directories(lockstep_e2e PRIVATE e2e)
  lockstep_join_files(lockstep_e2e shared ${e2e_sources})
  foreach(example IN LISTS examples)
    file(GLOB sources CONFIGURE_DEPENDS ../examples/${example}/tests/e2e/*.cpp)
    if(sources)
      target_sources(lockstep_e2e PRIVATE ${sources})
      lockstep_join_files(lockstep_e2e ${example} ${sources})
    endif()
  endforeach()
endif()

add_subdirectory(docs)
add_subdirectory(scenarios)
add_subdirectory(headers)
add_subdirectory(package)
add_subdirectory(deploy)
add_subdirectory(operations)
