# A program, two shared libraries and plugins, each with its own copy of lockstep. See ../shared_libraries.sh.
cmake_minimum_required(VERSION 4.4)
project(shared LANGUAGES CXX)

# Before the settings below: users set the visibility of their own targets, not of lockstep's.
find_package(lockstep REQUIRED COMPONENTS tls ${COMPONENTS})

set(CMAKE_CXX_VISIBILITY_PRESET hidden)
set(CMAKE_VISIBILITY_INLINES_HIDDEN ON)
set(CMAKE_NO_SYSTEM_FROM_IMPORTED ON)
add_compile_options(-Wall -Wextra -Werror)
add_link_options(LINKER:--no-undefined,--no-as-needed,--fatal-warnings)
link_libraries(lockstep::tls $<TARGET_NAME_IF_EXISTS:lockstep_compiled_blocks> ${CMAKE_DL_LIBS})

add_library(probe OBJECT probe.cpp)
add_library(main OBJECT main.cpp)
set_target_properties(probe main PROPERTIES POSITION_INDEPENDENT_CODE ON)

foreach(library IN ITEMS one two plugin scripted symbolic)
  add_library(${library} SHARED entry.cpp $<TARGET_OBJECTS:probe>)
  target_compile_definitions(${library} PRIVATE ENTRY=${library})
endforeach()
file(WRITE "${CMAKE_BINARY_DIR}/scripted.map" "{ global: scripted; local: *; };")
target_link_options(scripted PRIVATE LINKER:--version-script=scripted.map)
target_link_options(symbolic PRIVATE LINKER:-Bsymbolic,--exclude-libs=ALL)
foreach(program IN ITEMS linked exporting plain)
  add_executable(${program} $<TARGET_OBJECTS:main> $<TARGET_OBJECTS:probe>)
endforeach()
add_library(hosted SHARED $<TARGET_OBJECTS:main> $<TARGET_OBJECTS:probe>)  # the program, as a plugin of another
target_link_libraries(linked PRIVATE one two)
set_target_properties(exporting PROPERTIES ENABLE_EXPORTS ON)

if(TARGET lockstep::prkdb)
  # With all their objects, since the linker would take from an archive only what the probe calls.
  foreach(library IN ITEMS compiled compiled_sequencer compiled_sim_blocks compiled_sim_raft compiled_sim
                           http program prkdb)
    foreach(user IN ITEMS one two linked)
      target_link_libraries(${user} PRIVATE $<TARGET_OBJECTS:lockstep_${library}> lockstep_${library})
    endforeach()
  endforeach()
endif()
