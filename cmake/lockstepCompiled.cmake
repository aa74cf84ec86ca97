# lockstep::compiled and lockstep::compiled_sim: static libraries that compile the blocks once for real::env, and the
# simulator with the blocks for sim::env. They are built in the user's project, with its compiler and its directory's
# flags, and only if a target links them.

if(TARGET lockstep::compiled OR CMAKE_VERSION VERSION_LESS 3.18)
  return()
endif()

# One unit for each header, so that they compile in parallel.
function(lockstep_add_compiled name)
  add_library(lockstep_${name} STATIC EXCLUDE_FROM_ALL)
  add_library(lockstep::${name} ALIAS lockstep_${name})
  foreach(header IN LISTS ARGN)
    set(unit "${CMAKE_CURRENT_BINARY_DIR}/lockstep_units/${header}.cpp")
    file(CONFIGURE OUTPUT "${unit}" CONTENT "#include \"lockstep/${header}.hpp\"\n")
    target_sources(lockstep_${name} PRIVATE "${unit}")
  endforeach()
  target_compile_features(lockstep_${name} PUBLIC cxx_std_20)
endfunction()

# A program without Raft and the sequencer needs only this third of the work.
lockstep_add_compiled(compiled_blocks compiled/blocks)
target_link_libraries(lockstep_compiled_blocks PUBLIC lockstep::lockstep)
target_compile_definitions(lockstep_compiled_blocks PUBLIC LOCKSTEP_SEPARATE_COMPILATION)

lockstep_add_compiled(compiled compiled/raft compiled/sequencer)
target_link_libraries(lockstep_compiled PUBLIC lockstep_compiled_blocks)

lockstep_add_compiled(compiled_sim sim/compiled/blocks sim/compiled/consensus sim/compiled/simulator)
target_link_libraries(lockstep_compiled_sim PUBLIC lockstep_compiled)
target_compile_definitions(lockstep_compiled_sim PUBLIC LOCKSTEP_SEPARATE_SIMULATOR)
