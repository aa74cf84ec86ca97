# A target that defines LOCKSTEP_MUTANTS gets copies of the headers with deliberate bugs (tests/mutants/README.md).

set(lockstep_mutants "${PROJECT_SOURCE_DIR}/tests/mutants")
set(lockstep_hooked "${PROJECT_BINARY_DIR}/mutants")
if(NOT EXISTS "${lockstep_mutants}")
  return()
endif()

execute_process(
  COMMAND "${CMAKE_COMMAND}" "-DOUTPUT=${lockstep_hooked}" -P "${lockstep_mutants}/hook.cmake"
  RESULT_VARIABLE lockstep_hook_failed
  ERROR_VARIABLE lockstep_hook_errors)
if(lockstep_hook_failed AND LOCKSTEP_BUILD_TESTS)
  message(FATAL_ERROR "${lockstep_hook_errors}")
elseif(lockstep_hook_failed)  # a project that has patched a header can still use the library
  message(WARNING "LOCKSTEP_MUTANTS is not available:\n${lockstep_hook_errors}")
  return()
endif()

file(GLOB catalogue CONFIGURE_DEPENDS "${lockstep_mutants}/*.mutants" "${lockstep_mutants}/hook.cmake")
file(STRINGS "${lockstep_hooked}/files.txt" lockstep_hooked_files)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${catalogue} ${lockstep_hooked_files})

set(settings "$<TARGET_PROPERTY:COMPILE_DEFINITIONS>$<SEMICOLON>$<TARGET_PROPERTY:COMPILE_OPTIONS>")
set(wanted "$<BOOL:$<FILTER:${settings},INCLUDE,^(-D)?LOCKSTEP_MUTANTS(=|$)>>")
if(CMAKE_CXX_FLAGS MATCHES "-DLOCKSTEP_MUTANTS")
  set(wanted 1)
endif()
target_include_directories(lockstep BEFORE INTERFACE "$<BUILD_INTERFACE:$<${wanted}:${lockstep_hooked}/include>>")

if(LOCKSTEP_INSTALL)
  install(CODE "
    get_filename_component(INSTALLED \"${CMAKE_INSTALL_INCLUDEDIR}\" ABSOLUTE BASE_DIR \"\${CMAKE_INSTALL_PREFIX}\")
    set(OUTPUT \"${lockstep_hooked}\")
    include(\"${lockstep_mutants}/install.cmake\")")
endif()
