# The library on Boost.Asio and on ARM: `./dev boost` and `./dev arm` run these. `./dev macos` builds macos/.
if(NOT LOCKSTEP_USE_BOOST_ASIO)
  return()
endif()

lockstep_add_tests(beast_tests unit portability SOURCES beast.cpp LIBRARIES lockstep_compiled)

# The short examples compile in this mode too.
set(patterns thermometer mirrored_log lock_service tickets upgraded_bank tasks)
list(TRANSFORM patterns REPLACE ".+" "${PROJECT_SOURCE_DIR}/examples/small/\\0/*.cpp")
file(GLOB lessons CONFIGURE_DEPENDS "${PROJECT_SOURCE_DIR}/examples/quickstart/*.cpp" ${patterns})
add_library(lockstep_lessons OBJECT ${lessons})
lockstep_use_precompiled(lockstep_lessons lockstep_tests_pch)
