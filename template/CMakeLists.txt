cmake_minimum_required(VERSION 4.4)
project(my_service LANGUAGES CXX)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # remove this line if you write modules

# Only what the engine in service.hpp needs is compiled. Remove LOCKSTEP_WITHOUT_RAFT if another file needs Raft.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS service.hpp)
file(STRINGS service.hpp engines REGEX "^[^/]*(raft|sequencer|shipping)::service<")
if(engines AND NOT engines MATCHES "raft::service<")
  set(LOCKSTEP_WITHOUT_RAFT ON)
endif()

# An installed lockstep is used if there is one. Otherwise it is fetched from here.
set(LOCKSTEP_URL "" CACHE STRING "The git repository of lockstep, or the folder of its unpacked archive")
set(LOCKSTEP_COMMIT "main" CACHE STRING "Its commit or tag")

find_package(lockstep 0.5 QUIET COMPONENTS compiled)
if(lockstep_FOUND)
  message(STATUS "Using the installed lockstep ${lockstep_VERSION} in ${lockstep_DIR}")
  find_package(lockstep REQUIRED COMPONENTS program)
else()
  if(NOT LOCKSTEP_URL)
    message(FATAL_ERROR "lockstep 0.5 was not found: set CMAKE_PREFIX_PATH to its prefix, or LOCKSTEP_URL to a clone")
  endif()
  set(LOCKSTEP_WITH_PROGRAM ON)
  if(EXISTS "${LOCKSTEP_URL}/CMakeLists.txt" AND NOT EXISTS "${LOCKSTEP_URL}/.git")
    add_subdirectory("${LOCKSTEP_URL}" lockstep)
  else()
    include(FetchContent)
    FetchContent_Declare(lockstep GIT_REPOSITORY "${LOCKSTEP_URL}" GIT_TAG "${LOCKSTEP_COMMIT}")
    FetchContent_MakeAvailable(lockstep)
  endif()
endif()

add_executable(service main.cpp)
target_link_libraries(service PRIVATE lockstep::program)

add_executable(simulated simulated.cpp)
target_link_libraries(simulated PRIVATE lockstep::compiled_sim_raft)

if(engines MATCHES "shipping::service<")
  target_link_libraries(service PRIVATE lockstep::compiled)
  target_link_libraries(simulated PRIVATE lockstep::compiled_sim_shipping)
endif()
if(engines MATCHES "sequencer::service<")
  target_link_libraries(service PRIVATE lockstep::compiled_sequencer)
  target_link_libraries(simulated PRIVATE lockstep::compiled_sim)
endif()

enable_testing()
add_test(NAME simulated COMMAND simulated)
add_test(NAME shape COMMAND sh -c "\"$1\" shape | diff -u shape.txt -" - $<TARGET_FILE:service>
         WORKING_DIRECTORY "${PROJECT_SOURCE_DIR}")
