foreach(program IN ITEMS blocks frames guests invoices)
  add_executable(${program} ${program}.cpp)
  target_link_libraries(${program} PRIVATE lockstep_examples_encrypted)
endforeach()

# The targets that the manual names for these programs.
target_link_libraries(frames PRIVATE lockstep::compiled_blocks)
target_link_libraries(guests PRIVATE lockstep::compiled)
foreach(program IN ITEMS blocks invoices)
  target_link_libraries(${program} PRIVATE lockstep::compiled_sequencer)
endforeach()
