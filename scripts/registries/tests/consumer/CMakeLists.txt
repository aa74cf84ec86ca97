# A project that gets lockstep from a package manager. Each program runs as soon as it is linked.
cmake_minimum_required(VERSION 4.4)
project(consumer LANGUAGES CXX)

foreach(too_new IN ITEMS 0.999 999)
  find_package(lockstep ${too_new} QUIET CONFIG)
  if(lockstep_FOUND)
    message(FATAL_ERROR "lockstep ${lockstep_VERSION} was accepted for ${too_new}")
  endif()
endforeach()

option(BOOST "The package is for Boost.Asio")
option(TLS "Also use the component tls")
option(FULL "With TLS, also build lockstep::compiled and compile lockstep/tls.hpp, which takes minutes")

set(components compiled)
if(TLS)
  list(APPEND components tls)
endif()
find_package(lockstep 0.1 REQUIRED CONFIG COMPONENTS ${components})
if(NOT TLS AND TARGET lockstep::tls)
  message(FATAL_ERROR "lockstep::tls exists in a package without TLS")
endif()

function(add_program name)
  add_executable(${name} ${name}.cpp)
  target_link_libraries(${name} PRIVATE ${ARGN})
  target_compile_features(${name} PRIVATE cxx_std_20)
  add_custom_command(TARGET ${name} POST_BUILD COMMAND ${name})
endfunction()

add_program(mutants lockstep::lockstep)
target_compile_definitions(mutants PRIVATE LOCKSTEP_MUTANTS $<$<BOOL:${BOOST}>:WANTS_BOOST>)

# Checks what the compiled libraries pass on, without building them.
add_program(compiled_settings "")
foreach(property IN ITEMS COMPILE_DEFINITIONS INCLUDE_DIRECTORIES)
  set_property(TARGET compiled_settings PROPERTY ${property}
                                                 "$<TARGET_PROPERTY:lockstep::compiled_sim,INTERFACE_${property}>")
endforeach()

if(TLS)
  add_program(openssl lockstep::tls)
  if(FULL)
    add_program(full lockstep::compiled lockstep::tls)
  endif()
endif()
