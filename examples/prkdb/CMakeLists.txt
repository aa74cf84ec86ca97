# Searched by hand: RocksDB's own configuration asks for every optional compressor's.
find_library(ROCKSDB_LIBRARY rocksdb)
find_library(ZSTD_LIBRARY zstd)
find_package(absl QUIET)
if(NOT ROCKSDB_LIBRARY OR NOT ZSTD_LIBRARY OR NOT absl_FOUND)
  message(STATUS "PrkDB is not built: it needs librocksdb-dev, libzstd-dev and libabsl-dev")
  return()
endif()

include(sources.cmake)
foreach(part IN ITEMS core node http)
  list(TRANSFORM prkdb_${part}_sources REPLACE "^prkdb/" "" OUTPUT_VARIABLE ${part}_sources)
endforeach()

# What needs no environment.
add_library(prkdb_core STATIC ${core_sources})
target_link_libraries(prkdb_core PUBLIC lockstep_examples_common lockstep_compiled lockstep_http
                                 PRIVATE absl::btree "${ROCKSDB_LIBRARY}" "${ZSTD_LIBRARY}")
target_compile_options(prkdb_core PRIVATE -Wno-cpp)  # Abseil 20220623 includes <ciso646>
get_directory_property(asio_settings COMPILE_DEFINITIONS)  # another project's files must agree on them
target_compile_definitions(prkdb_core INTERFACE ${asio_settings})
lockstep_join_files(prkdb_core)

# What a program links with: for real::env, or for the simulator.
add_library(prkdb_library STATIC ${node_sources} ${http_sources})
add_library(lockstep::prkdb ALIAS prkdb_library)
target_link_libraries(prkdb_library PUBLIC prkdb_core)
lockstep_add_page(prkdb_library)
lockstep_join_files(prkdb_library node ${node_sources} ${http_sources})

add_library(prkdb_simulated STATIC EXCLUDE_FROM_ALL ${node_sources})
target_link_libraries(prkdb_simulated PUBLIC prkdb_core lockstep_compiled_sim_shipping)
target_compile_definitions(prkdb_simulated PUBLIC PRKDB_SIMULATED)
lockstep_optimize_for_tests(prkdb_simulated)
lockstep_link_first(prkdb_simulated)
lockstep_join_files(prkdb_simulated)

file(GLOB program_sources CONFIGURE_DEPENDS program/*.cpp)
add_executable(prkdb ${program_sources})
target_link_libraries(prkdb PRIVATE prkdb_library lockstep_examples_load)
lockstep_join_files(prkdb)

add_executable(prkdb_replication replication.cpp)
target_link_libraries(prkdb_replication PRIVATE prkdb_library lockstep_examples_encrypted)
