# A project that uses lockstep, in one of the ways that LOCKSTEP_VIA names.
cmake_minimum_required(VERSION 3.24)
project(consumer LANGUAGES CXX)

if(LOCKSTEP_VIA STREQUAL "find_package")
  find_package(lockstep 0.1 REQUIRED CONFIG COMPONENTS compiled)
elseif(LOCKSTEP_VIA STREQUAL "add_subdirectory")
  add_subdirectory("${LOCKSTEP_SOURCE_DIR}" lockstep)
elseif(LOCKSTEP_VIA STREQUAL "fetch_content")
  include(FetchContent)
  set(LOCKSTEP_INSTALL ON)  # what a library needs that is installed with its dependencies
  FetchContent_Declare(lockstep SOURCE_DIR "${LOCKSTEP_SOURCE_DIR}" OVERRIDE_FIND_PACKAGE)
  find_package(lockstep 0.1 REQUIRED)
else()
  message(FATAL_ERROR "LOCKSTEP_VIA: find_package, add_subdirectory or fetch_content, not `${LOCKSTEP_VIA}`")
endif()

# As a dependency, lockstep builds and installs nothing of its own.
foreach(option IN ITEMS TESTS EXAMPLES BENCHMARKS)
  if(LOCKSTEP_BUILD_${option})
    message(FATAL_ERROR "LOCKSTEP_BUILD_${option} is on in a project that only uses lockstep")
  endif()
endforeach()

add_executable(consumer main.cpp other.cpp)
if(LOCKSTEP_VIA STREQUAL "find_package")
  target_link_libraries(consumer PRIVATE lockstep::compiled)
elseif(TARGET lockstep::compiled)
  target_link_libraries(consumer PRIVATE lockstep::lockstep)
else()
  message(FATAL_ERROR "lockstep::compiled is missing")
endif()
# The headers' own warnings are none of this project's. The pkg-config check does the same at -O2.
target_compile_options(consumer PRIVATE -Wall -Wextra -Werror)

add_executable(mutants mutants.cpp)
target_compile_definitions(mutants PRIVATE LOCKSTEP_MUTANTS)
target_link_libraries(mutants PRIVATE lockstep::lockstep)

if(LOCKSTEP_VIA STREQUAL "fetch_content")
  add_library(users_library INTERFACE)
  target_link_libraries(users_library INTERFACE lockstep::lockstep)
  install(TARGETS users_library EXPORT usersTargets)
  install(EXPORT usersTargets DESTINATION share/cmake/users)
endif()
