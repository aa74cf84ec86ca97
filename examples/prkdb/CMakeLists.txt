# Searched by hand: RocksDB's own configuration asks for every optional compressor's.
find_library(ROCKSDB_LIBRARY rocksdb)
find_library(ZSTD_LIBRARY zstd)
find_package(absl QUIET)
if(NOT ROCKSDB_LIBRARY OR NOT ZSTD_LIBRARY OR NOT absl_FOUND)
  message(STATUS "PrkDB is not built: it needs librocksdb-dev, libzstd-dev and libabsl-dev")
  return()
endif()

# What needs no environment.
file(GLOB core_sources CONFIGURE_DEPENDS core/*.cpp)
add_library(prkdb_core STATIC ${core_sources})
target_link_libraries(prkdb_core PUBLIC lockstep_examples_common PRIVATE absl::btree "${ROCKSDB_LIBRARY}" "${ZSTD_LIBRARY}")
get_directory_property(asio_settings COMPILE_DEFINITIONS)  # another project's files must agree on them
target_compile_definitions(prkdb_core INTERFACE ${asio_settings})
lockstep_join_files(prkdb_core)

# What a program links with: for real::env, or for the simulator.
file(GLOB node_sources CONFIGURE_DEPENDS node/*.cpp client.cpp replication_manager.cpp)
add_library(prkdb_library STATIC ${node_sources} http/http_api.cpp http/metrics_server.cpp)
target_link_libraries(prkdb_library PUBLIC prkdb_core)
lockstep_add_page(prkdb_library)
lockstep_join_files(prkdb_library node ${node_sources} http/http_api.cpp http/metrics_server.cpp)

add_library(prkdb_simulated STATIC EXCLUDE_FROM_ALL ${node_sources})
target_link_libraries(prkdb_simulated PUBLIC prkdb_core lockstep_compiled_sim_raft)
target_compile_definitions(prkdb_simulated PUBLIC PRKDB_SIMULATED)
lockstep_optimize_for_tests(prkdb_simulated)
lockstep_join_files(prkdb_simulated)

add_executable(prkdb program/bench.cpp program/client_commands.cpp program/demo.cpp program/main.cpp
                     program/member_commands.cpp program/node_commands.cpp)
target_link_libraries(prkdb PRIVATE prkdb_library lockstep_examples_load)
lockstep_join_files(prkdb)

add_executable(prkdb_replication replication.cpp)
target_link_libraries(prkdb_replication PRIVATE prkdb_library lockstep_examples_encrypted)
