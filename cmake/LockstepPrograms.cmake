# Which of lockstep's own programs are built: LOCKSTEP_BUILD_TESTS, LOCKSTEP_BUILD_EXAMPLES and LOCKSTEP_BUILD_BENCHMARKS,
# each as the user says. Otherwise a part is built where this is the main project and what the part needs is installed,
# so that the library can be installed on a machine that has nothing but Asio and xxHash.

set(LOCKSTEP_EXAMPLES "" CACHE STRING "Configure only these folders of examples/ or tools/, and the kit; empty for all")

# Not cached: once the packages are there, the next configuration finds them.
function(lockstep_choose part)
  cmake_parse_arguments(PARSE_ARGV 1 needed "" "" "PACKAGES;HEADERS")
  if(APPLE AND LOCKSTEP_BUILD_${part})
    message(FATAL_ERROR "LOCKSTEP_BUILD_${part} needs Linux. The library and `./dev new` do not: see docs/platforms.md")
  endif()
  if(DEFINED LOCKSTEP_BUILD_${part})
    return()
  endif()
  set(LOCKSTEP_BUILD_${part} OFF PARENT_SCOPE)
  if(APPLE OR NOT PROJECT_IS_TOP_LEVEL)
    return()
  endif()

  if(LOCKSTEP_STATIC)  # the first search for OpenSSL decides
    set(OPENSSL_USE_STATIC_LIBS ON)
  endif()
  set(missing "")
  foreach(package IN ITEMS OpenSSL ${needed_PACKAGES})
    find_package(${package} QUIET)
    if(NOT ${package}_FOUND)
      list(APPEND missing ${package})
    endif()
  endforeach()
  foreach(header IN LISTS needed_HEADERS)
    string(MAKE_C_IDENTIFIER "lockstep_found_${header}" found)
    find_path(${found} ${header})
    mark_as_advanced(${found})
    if(NOT ${found})
      list(APPEND missing ${header})
    endif()
  endforeach()

  if(missing)
    list(JOIN missing ", " missing)
    string(TOLOWER ${part} name)
    message(STATUS "The ${name} are skipped: they need ${missing}")
  else()
    set(LOCKSTEP_BUILD_${part} ON PARENT_SCOPE)
  endif()
endfunction()

lockstep_choose(TESTS PACKAGES GTest HEADERS gmock/gmock.h)
if(LOCKSTEP_USE_BOOST_ASIO)
  if(LOCKSTEP_BUILD_EXAMPLES OR LOCKSTEP_BUILD_BENCHMARKS)
    message(FATAL_ERROR "The examples and benchmarks need standalone Asio: switch them off, or LOCKSTEP_USE_BOOST_ASIO")
  endif()
  set(LOCKSTEP_BUILD_EXAMPLES OFF)
  set(LOCKSTEP_BUILD_BENCHMARKS OFF)
endif()
lockstep_choose(EXAMPLES PACKAGES CLI11 spdlog fmt nlohmann_json yaml-cpp
                HEADERS curses.h histedit.h restinio/all.hpp prometheus/text_serializer.h)
lockstep_choose(BENCHMARKS PACKAGES benchmark CLI11 nlohmann_json)
