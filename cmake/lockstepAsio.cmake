# Chooses between standalone Asio and Boost.Asio by LOCKSTEP_USE_BOOST_ASIO. The choice is not exported, so that one
# installed package serves both.

if(LOCKSTEP_USE_BOOST_ASIO)
  set(lockstep_asio_package BoostAsio)
else()
  set(lockstep_asio_package Asio)
endif()

function(lockstep_add_unexported target property)
  foreach(item IN LISTS ARGN)
    set_property(TARGET ${target} APPEND PROPERTY INTERFACE_${property} "$<BUILD_INTERFACE:${item}>")
  endforeach()
endfunction()

# Call it after find_package(${lockstep_asio_package}).
function(lockstep_link_asio target)
  if(NOT LOCKSTEP_USE_BOOST_ASIO)
    lockstep_add_unexported(${target} LINK_LIBRARIES asio::asio)
    # Asio up to 1.22 does not see that clang has coroutines.
    set(is_clang "$<OR:$<CXX_COMPILER_ID:Clang>,$<CXX_COMPILER_ID:AppleClang>>")
    lockstep_add_unexported(${target} COMPILE_DEFINITIONS ASIO_STANDALONE "$<${is_clang}:ASIO_HAS_CO_AWAIT=1>"
                            "$<${is_clang}:ASIO_HAS_STD_COROUTINE=1>")
    return()
  endif()
  lockstep_add_unexported(${target} COMPILE_DEFINITIONS LOCKSTEP_USE_BOOST_ASIO)
  if(BoostAsio_TARGET)
    lockstep_add_unexported(${target} LINK_LIBRARIES ${BoostAsio_TARGET})
  else()
    lockstep_add_unexported(${target} INCLUDE_DIRECTORIES "${Boost_INCLUDE_DIR}")
    lockstep_add_unexported(${target} SYSTEM_INCLUDE_DIRECTORIES "${Boost_INCLUDE_DIR}")
  endif()
endfunction()
