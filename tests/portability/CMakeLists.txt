# The library on Boost.Asio and on ARM: `./dev boost` and `./dev arm` run these.
if(NOT LOCKSTEP_USE_BOOST_ASIO)
  return()
endif()

lockstep_add_tests(beast_tests unit portability SOURCES beast.cpp LIBRARIES lockstep_compiled)

# The tutorial's programs compile in this mode too.
file(GLOB lessons CONFIGURE_DEPENDS "${PROJECT_SOURCE_DIR}/examples/tutorial/*/*.cpp")
add_library(lockstep_lessons OBJECT ${lessons})
lockstep_use_precompiled(lockstep_lessons lockstep_tests_pch)
