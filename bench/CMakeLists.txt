# bench/*.cpp        into lockstep_bench (Google Benchmark); append.cpp and ship.cpp also into programs of their own
# bench/groups/*.cpp, bench/raft/*.cpp, bench/sequencer/*.cpp
#                    into lockstep_bench_groups, _raft and _sequencer, programs of their own since they start processes
# bench/service/     lockstep_bench_service, where SQLite is installed, lockstep_bench_empty_service and _store;
#                    lockstep_bench_overload runs in the simulator; commands.cpp is built by its script
# bench/peers/*.cpp  into lockstep_bench_peers, where RocksDB and LevelDB are installed
# bench/syncs/       lockstep_bench_syncs, where liburing is installed
# bench/growth/      scripts that run the example programs

cmake_minimum_required(VERSION 4.4)

find_package(benchmark REQUIRED)

option(LOCKSTEP_OPTIMIZE_BENCHMARKS "Off where the benchmarks are only checked, and measure nothing" ON)
if(NOT LOCKSTEP_OPTIMIZE_BENCHMARKS)
  add_compile_options("${lockstep_quick_to_compile}")
  link_libraries(lockstep_compiled_sequencer)
endif()

add_executable(lockstep_bench frame.cpp recovery.cpp)
foreach(part IN ITEMS append ship)
  add_library(lockstep_bench_${part}_unit OBJECT ${part}.cpp)
  target_link_libraries(lockstep_bench_${part}_unit PUBLIC lockstep::lockstep benchmark::benchmark_main)
  add_executable(lockstep_bench_${part})
  target_link_libraries(lockstep_bench_${part} PRIVATE lockstep_bench_${part}_unit)
  target_link_libraries(lockstep_bench PRIVATE lockstep_bench_${part}_unit)
endforeach()

foreach(group IN ITEMS groups raft sequencer)
  find_package(CLI11 REQUIRED)
  find_package(nlohmann_json REQUIRED)
  file(GLOB group_sources CONFIGURE_DEPENDS ${group}/*.cpp)
  add_executable(lockstep_bench_${group} ${group_sources})
  target_include_directories(lockstep_bench_${group} PRIVATE "${CMAKE_CURRENT_SOURCE_DIR}")
  target_link_libraries(lockstep_bench_${group} PRIVATE lockstep::lockstep benchmark::benchmark CLI11::CLI11
                                                        nlohmann_json::nlohmann_json)
endforeach()
# So that it does not break unnoticed.
add_test(NAME lockstep_bench_sequencer COMMAND lockstep_bench_sequencer --clients=16 --seconds=0.1 --rounds=1
                                               --leader-timeout=10000)
set_tests_properties(lockstep_bench_sequencer PROPERTIES LABELS e2e TIMEOUT 120)
add_test(NAME lockstep_bench_ship COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/test_run.sh" "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
set_tests_properties(lockstep_bench_ship PROPERTIES LABELS e2e TIMEOUT 300)
if(TARGET cityhall AND NOT LOCKSTEP_SANITIZE)
  add_test(NAME lockstep_bench_growth COMMAND python3 -B "${CMAKE_CURRENT_SOURCE_DIR}/growth/run.py"
                                              "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}" --quick=1000
                                              "--filter=small|/cityhall|messages")
  set_tests_properties(lockstep_bench_growth PROPERTIES LABELS e2e TIMEOUT 300)
endif()

if(TARGET ledger)
  add_executable(lockstep_bench_pauses service/pauses.cpp)
  target_link_libraries(lockstep_bench_pauses PRIVATE lockstep_compiled)

  find_package(SQLite3 REQUIRED)
  add_executable(lockstep_bench_service service/large_states.cpp)
  target_include_directories(lockstep_bench_service PRIVATE "${PROJECT_SOURCE_DIR}/examples")
  target_link_libraries(lockstep_bench_service PRIVATE lockstep_compiled SQLite3::SQLite3)
  add_test(NAME lockstep_bench_service COMMAND lockstep_bench_service 2)
  set_tests_properties(lockstep_bench_service PROPERTIES LABELS e2e TIMEOUT 300)
endif()

add_executable(lockstep_bench_empty_service service/empty.cpp)
target_link_libraries(lockstep_bench_empty_service PRIVATE lockstep_compiled)

if(TARGET lockstep_examples_load)
  add_executable(lockstep_bench_store service/store.cpp)
  target_link_libraries(lockstep_bench_store PRIVATE lockstep_examples_load lockstep_examples_common)
endif()

add_executable(lockstep_bench_overload service/overload.cpp)
target_include_directories(lockstep_bench_overload PRIVATE "${PROJECT_SOURCE_DIR}/tests/support")
target_link_libraries(lockstep_bench_overload PRIVATE lockstep_compiled_sim)

find_library(URING_LIBRARY uring)
mark_as_advanced(URING_LIBRARY)
if(URING_LIBRARY)
  add_executable(lockstep_bench_syncs syncs/syncs.cpp)
  target_link_libraries(lockstep_bench_syncs PRIVATE lockstep::lockstep "${URING_LIBRARY}")
endif()

file(GLOB peer_sources CONFIGURE_DEPENDS peers/*.cpp)
if(peer_sources)
  # Searched by hand: the packages' own configurations ask for every optional compressor's.
  find_path(ROCKSDB_INCLUDE_DIR rocksdb/db.h)
  find_library(ROCKSDB_LIBRARY rocksdb)
  find_path(LEVELDB_INCLUDE_DIR leveldb/db.h)
  find_library(LEVELDB_LIBRARY libleveldb.a)  # the shared one hides the log writer
  mark_as_advanced(ROCKSDB_INCLUDE_DIR ROCKSDB_LIBRARY LEVELDB_INCLUDE_DIR LEVELDB_LIBRARY)
  if(ROCKSDB_INCLUDE_DIR AND ROCKSDB_LIBRARY AND LEVELDB_INCLUDE_DIR AND LEVELDB_LIBRARY)
    add_executable(lockstep_bench_peers ${peer_sources})
    target_include_directories(lockstep_bench_peers SYSTEM PRIVATE "${ROCKSDB_INCLUDE_DIR}" "${LEVELDB_INCLUDE_DIR}")
    target_include_directories(lockstep_bench_peers PRIVATE "${CMAKE_CURRENT_SOURCE_DIR}")
    target_link_libraries(lockstep_bench_peers PRIVATE lockstep::lockstep benchmark::benchmark_main
                                                       "${ROCKSDB_LIBRARY}" "${LEVELDB_LIBRARY}")
  else()
    message(STATUS "RocksDB and LevelDB not found: lockstep_bench_peers is not built")
  endif()
endif()

# The load of bench/prkdb/compare.py, where the other systems' client libraries are installed.
find_package(PkgConfig QUIET)
if(TARGET prkdb AND PkgConfig_FOUND)
  pkg_check_modules(peer_clients QUIET IMPORTED_TARGET hiredis libpq libnats grpc++ protobuf)
endif()
if(peer_clients_FOUND)
  add_executable(prkdb_load EXCLUDE_FROM_ALL prkdb/load.cpp prkdb/peers.cpp)
  target_link_libraries(prkdb_load PRIVATE prkdb_library PkgConfig::peer_clients)
  target_compile_options(prkdb_load PRIVATE -Wno-cpp)  # Abseil 20220623 includes <ciso646>
  add_dependencies(prkdb_load prkdb)
endif()

get_directory_property(benchmarks BUILDSYSTEM_TARGETS)
list(REMOVE_ITEM benchmarks prkdb_load)
add_custom_target(lockstep_benchmarks)
add_dependencies(lockstep_benchmarks ${benchmarks})
