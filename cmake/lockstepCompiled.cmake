# lockstep::compiled and its relatives: static libraries that compile the blocks once for real::env, and the
# simulator with the blocks for sim::env. They are built in the user's project, with its compiler and its directory's
# flags, and only if a target links them.

# A static library that also links into a shared one.
function(lockstep_add_static target)
  add_library(${target} STATIC EXCLUDE_FROM_ALL ${ARGN})
  set_target_properties(${target} PROPERTIES POSITION_INDEPENDENT_CODE ON CXX_SCAN_FOR_MODULES OFF)
  # With -fPIC alone, g++ would not inline the library's functions into each other.
  target_compile_options(${target} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fno-semantic-interposition>)
endfunction()

if(TARGET lockstep::compiled OR CMAKE_VERSION VERSION_LESS 3.18)
  return()
endif()

# One unit for each header, so that they compile in parallel.
function(lockstep_add_compiled name)
  lockstep_add_static(lockstep_${name})
  add_library(lockstep::${name} ALIAS lockstep_${name})
  foreach(header IN LISTS ARGN)
    set(unit "${CMAKE_CURRENT_BINARY_DIR}/lockstep_units/${header}.cpp")
    file(CONFIGURE OUTPUT "${unit}" CONTENT "#include \"lockstep/${header}.hpp\"\n")
    target_sources(lockstep_${name} PRIVATE "${unit}")
  endforeach()
  target_compile_features(lockstep_${name} PUBLIC cxx_std_20)
endfunction()

# Enough for a program without Raft, shipping and the sequencer.
lockstep_add_compiled(compiled_blocks compiled/blocks)
target_link_libraries(lockstep_compiled_blocks PUBLIC lockstep::lockstep)
target_compile_definitions(lockstep_compiled_blocks PUBLIC LOCKSTEP_SEPARATE_COMPILATION)

# Raft's unit contains the service layer: two units would both compile the templates that they share.
set(lockstep_service_unit raft)
if(LOCKSTEP_WITHOUT_RAFT)
  set(lockstep_service_unit service)
endif()
lockstep_add_compiled(compiled_raft compiled/${lockstep_service_unit})
target_link_libraries(lockstep_compiled_raft PUBLIC lockstep_compiled_blocks)

# Without this one, shipping stays header-only, and so does the state that it shares with the sequencer.
lockstep_add_compiled(compiled compiled/shipping)
target_link_libraries(lockstep_compiled PUBLIC lockstep_compiled_raft)
target_compile_definitions(lockstep_compiled PUBLIC LOCKSTEP_SEPARATE_SHIPPING)

# Without this one, election, membership and the sequencer stay header-only.
lockstep_add_compiled(compiled_sequencer compiled/sequencer)
target_link_libraries(lockstep_compiled_sequencer PUBLIC lockstep_compiled)
target_compile_definitions(lockstep_compiled_sequencer PUBLIC LOCKSTEP_SEPARATE_SEQUENCER)

# The same four steps for the simulator.
lockstep_add_compiled(compiled_sim_blocks sim/compiled/blocks sim/compiled/simulator)
target_link_libraries(lockstep_compiled_sim_blocks PUBLIC lockstep_compiled_blocks)
target_compile_definitions(lockstep_compiled_sim_blocks PUBLIC LOCKSTEP_SEPARATE_SIMULATOR)

lockstep_add_compiled(compiled_sim_raft sim/compiled/${lockstep_service_unit})
target_link_libraries(lockstep_compiled_sim_raft PUBLIC lockstep_compiled_sim_blocks lockstep_compiled_raft)

lockstep_add_compiled(compiled_sim_shipping sim/compiled/shipping)
target_link_libraries(lockstep_compiled_sim_shipping PUBLIC lockstep_compiled_sim_raft lockstep_compiled)
target_compile_definitions(lockstep_compiled_sim_shipping PUBLIC LOCKSTEP_SEPARATE_SIMULATED_SHIPPING)

lockstep_add_compiled(compiled_sim sim/compiled/sequencer)
target_link_libraries(lockstep_compiled_sim PUBLIC lockstep_compiled_sim_shipping lockstep_compiled_sequencer)
