# lockstep requires CMake 4.4. The lower bound is for the Debian packages and the images, which Debian's CMake builds.
cmake_minimum_required(VERSION 3.24...4.4)

project(
  lockstep
  VERSION 0.5.0
  DESCRIPTION "Header-only C++20 coroutine toolkit for programs that must agree over a network"
  LANGUAGES CXX)

set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # there are none, and the scan preprocesses each file once more

option(LOCKSTEP_USE_BOOST_ASIO "Run on Boost.Asio instead of standalone Asio" OFF)
include(cmake/LockstepPrograms.cmake)  # LOCKSTEP_BUILD_TESTS, _EXAMPLES, _BENCHMARKS
option(LOCKSTEP_BUILD_FUZZERS "Build the libFuzzer targets (clang only)" OFF)
option(LOCKSTEP_INSTALL "Generate the install target" ${PROJECT_IS_TOP_LEVEL})
option(LOCKSTEP_WITH_PROGRAM "Define lockstep::program, which needs CLI11, OpenSSL and RESTinio" OFF)
option(LOCKSTEP_WERROR "Treat warnings in lockstep's own programs as errors" OFF)
option(LOCKSTEP_STATIC "Link lockstep's own programs statically, for images with nothing else" OFF)
set(LOCKSTEP_SANITIZE "" CACHE STRING "Sanitizers for lockstep's own programs, as in -fsanitize=")

# --- The library ------------------------------------------------------------------------------------------------

list(APPEND CMAKE_MODULE_PATH "${PROJECT_SOURCE_DIR}/cmake")

set(THREADS_PREFER_PTHREAD_FLAG ON)
find_package(Threads REQUIRED)
include(cmake/lockstepAsio.cmake)
find_package(${lockstep_asio_package} REQUIRED)
find_package(xxHash REQUIRED)

file(GLOB_RECURSE lockstep_headers CONFIGURE_DEPENDS "${PROJECT_SOURCE_DIR}/include/*.hpp")

add_library(lockstep INTERFACE)
add_library(lockstep::lockstep ALIAS lockstep)
target_sources(
  lockstep
  INTERFACE FILE_SET HEADERS
            BASE_DIRS "${PROJECT_SOURCE_DIR}/include"
            FILES ${lockstep_headers})
target_compile_features(lockstep INTERFACE cxx_std_20)
lockstep_link_asio(lockstep)
target_link_libraries(lockstep INTERFACE xxHash::xxhash Threads::Threads)

# For lockstep/tls.hpp. A project that links it calls find_package(OpenSSL) first; the rest needs no OpenSSL.
add_library(lockstep_tls INTERFACE)
add_library(lockstep::tls ALIAS lockstep_tls)
set_target_properties(lockstep_tls PROPERTIES EXPORT_NAME tls)
target_link_libraries(lockstep_tls INTERFACE lockstep OpenSSL::SSL OpenSSL::Crypto)

if(NOT PROJECT_IS_TOP_LEVEL)
  # Another project's warnings are about its own code, as they are with an installed lockstep.
  lockstep_add_unexported(lockstep SYSTEM_INCLUDE_DIRECTORIES "${PROJECT_SOURCE_DIR}/include")
endif()

if(LOCKSTEP_INSTALL)
  include(cmake/LockstepInstall.cmake)
endif()
include(cmake/LockstepMutants.cmake)

# --- Its own programs -------------------------------------------------------------------------------------------

if(LOCKSTEP_BUILD_TESTS OR LOCKSTEP_BUILD_EXAMPLES OR LOCKSTEP_BUILD_BENCHMARKS OR LOCKSTEP_BUILD_FUZZERS)
  include(cmake/LockstepDevelopment.cmake)
else()
  include(cmake/lockstepCompiled.cmake)
endif()

if(LOCKSTEP_WITH_PROGRAM OR LOCKSTEP_BUILD_EXAMPLES)
  include(cmake/lockstepProgram.cmake)
  set(lockstep_missing "")
  lockstep_add_program("${PROJECT_SOURCE_DIR}/components")
  if(lockstep_missing)
    message(FATAL_ERROR "The component program needs ${lockstep_missing}")
  endif()
endif()

if(LOCKSTEP_BUILD_TESTS OR LOCKSTEP_BUILD_FUZZERS)
  enable_testing()
endif()
# Examples first: the end-to-end tests drive their binaries.
if(LOCKSTEP_BUILD_EXAMPLES)
  add_subdirectory(examples)
endif()
if(LOCKSTEP_BUILD_TESTS)
  add_subdirectory(tests)
endif()
if(LOCKSTEP_BUILD_TESTS OR LOCKSTEP_BUILD_FUZZERS)
  add_subdirectory(tests/fuzz)
endif()
if(LOCKSTEP_BUILD_BENCHMARKS)
  add_subdirectory(bench)
endif()
