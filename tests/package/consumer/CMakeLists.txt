# A project that uses lockstep, in one of the ways that LOCKSTEP_VIA names. common.sh adds the README's programs to it.
cmake_minimum_required(VERSION 3.24...4.4)  # Debian's CMake also builds it, against the package
project(consumer LANGUAGES CXX)

# The headers' own warnings are none of this project's. The pkg-config check does the same at -O2.
add_compile_options(-Wall -Wextra -Werror)

if(LOCKSTEP_VIA STREQUAL "find_package")
  find_package(lockstep 0.1 REQUIRED CONFIG COMPONENTS compiled)
elseif(LOCKSTEP_VIA STREQUAL "add_subdirectory")
  add_subdirectory("${LOCKSTEP_SOURCE_DIR}" lockstep)
elseif(LOCKSTEP_VIA STREQUAL "fetch_content")
  set(LOCKSTEP_INSTALL ON)  # what a library needs that is installed with its dependencies
  include(from_readme.cmake)
  add_library(users_library INTERFACE)
  target_link_libraries(users_library INTERFACE lockstep::lockstep)
  install(TARGETS users_library EXPORT usersTargets)
  install(EXPORT usersTargets DESTINATION share/cmake/users)
elseif(LOCKSTEP_VIA STREQUAL "override_find_package")
  include(FetchContent)
  FetchContent_Declare(lockstep SOURCE_DIR "${LOCKSTEP_SOURCE_DIR}" OVERRIDE_FIND_PACKAGE)
  find_package(lockstep 0.1 REQUIRED)
else()
  message(FATAL_ERROR "LOCKSTEP_VIA names no way to get lockstep: `${LOCKSTEP_VIA}`")
endif()

# As a dependency, lockstep builds and installs nothing of its own.
foreach(option IN ITEMS TESTS EXAMPLES BENCHMARKS)
  if(LOCKSTEP_BUILD_${option})
    message(FATAL_ERROR "LOCKSTEP_BUILD_${option} is on in a project that only uses lockstep")
  endif()
endforeach()
if(NOT TARGET lockstep::compiled)
  message(FATAL_ERROR "lockstep::compiled is missing")
endif()

add_executable(lock_service lock_service.cpp)
target_link_libraries(lock_service PRIVATE lockstep::lockstep)

add_executable(quickstart quickstart.cpp)
target_link_libraries(quickstart PRIVATE lockstep::compiled)

# As docs/building.md has it.
add_executable(compiled_locks lock_service.cpp)
target_link_libraries(compiled_locks PRIVATE lockstep::compiled)
target_precompile_headers(compiled_locks PRIVATE <lockstep.hpp>)

# This program uses the sequencer, and gets it from the headers.
add_executable(ordered_lines ordered_lines.cpp)
target_link_libraries(ordered_lines PRIVATE lockstep::compiled)

add_executable(mutants mutants.cpp)
target_compile_definitions(mutants PRIVATE LOCKSTEP_MUTANTS)
target_link_libraries(mutants PRIVATE lockstep::lockstep)
