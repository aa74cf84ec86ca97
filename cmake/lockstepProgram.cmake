# lockstep::program, and the HTTP listener that it shares with the examples: static libraries that are built in the
# user's project, as lockstep::compiled is. Each function appends the packages that it lacks to `lockstep_missing`, and
# adds its target only if that list is empty. `root` is the folder components/.

function(lockstep_add_http root)
  if(TARGET lockstep_http)
    return()
  endif()
  # Debian has no CMake packages for these.
  find_path(restinio_INCLUDE_DIR restinio/all.hpp)
  set(needed restinio_INCLUDE_DIR http_parser_INCLUDE_DIR http_parser_LIBRARY)
  if(EXISTS "${restinio_INCLUDE_DIR}/restinio/core.hpp")  # since 0.7
    find_path(http_parser_INCLUDE_DIR llhttp.h)
    find_library(http_parser_LIBRARY llhttp)
    find_path(expected_lite_INCLUDE_DIR nonstd/expected.hpp)
    list(APPEND needed expected_lite_INCLUDE_DIR)
  else()
    find_path(http_parser_INCLUDE_DIR http_parser.h)
    find_library(http_parser_LIBRARY http_parser)
  endif()
  find_package(fmt QUIET)
  foreach(variable IN LISTS needed ITEMS fmt_FOUND)
    if(NOT ${variable})
      string(REGEX REPLACE "_[A-Z_]+$" "" package ${variable})
      list(APPEND lockstep_missing ${package})
    endif()
  endforeach()
  if(lockstep_missing)
    list(REMOVE_DUPLICATES lockstep_missing)
    set(lockstep_missing "${lockstep_missing}" PARENT_SCOPE)
    return()
  endif()

  add_library(lockstep_http STATIC EXCLUDE_FROM_ALL "${root}/lockstep/http/listener.cpp")
  target_include_directories(lockstep_http PUBLIC "${root}")
  target_include_directories(lockstep_http SYSTEM PRIVATE "${restinio_INCLUDE_DIR}" "${http_parser_INCLUDE_DIR}"
                                                          ${expected_lite_INCLUDE_DIR})
  target_compile_definitions(lockstep_http PRIVATE $<$<BOOL:${LOCKSTEP_USE_BOOST_ASIO}>:RESTINIO_USE_BOOST_ASIO>)
  target_link_libraries(lockstep_http PUBLIC lockstep::compiled_blocks
                        PRIVATE "${http_parser_LIBRARY}" $<IF:$<BOOL:${LOCKSTEP_STATIC}>,fmt::fmt-header-only,fmt::fmt>)
endfunction()

function(lockstep_add_program root)
  if(TARGET lockstep::program)
    return()
  endif()
  foreach(package IN ITEMS CLI11 OpenSSL)
    find_package(${package} QUIET)
    if(NOT ${package}_FOUND)
      list(APPEND lockstep_missing ${package})
    endif()
  endforeach()
  lockstep_add_http("${root}")
  if(lockstep_missing)
    set(lockstep_missing "${lockstep_missing}" PARENT_SCOPE)
    return()
  endif()

  add_library(lockstep_program STATIC EXCLUDE_FROM_ALL "${root}/lockstep/program.cpp")
  add_library(lockstep::program ALIAS lockstep_program)
  target_link_libraries(lockstep_program PUBLIC lockstep::compiled lockstep_http CLI11::CLI11
                                         PRIVATE OpenSSL::SSL OpenSSL::Crypto)
endfunction()
