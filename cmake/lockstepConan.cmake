# The components that are built in the user's project, for Conan, which generates its own package configuration.

include("${CMAKE_CURRENT_LIST_DIR}/lockstepCompiled.cmake")

if(TARGET lockstep::program_dependencies)
  include("${CMAKE_CURRENT_LIST_DIR}/lockstepProgram.cmake")
  set(lockstep_missing "")
  lockstep_add_program("${CMAKE_CURRENT_LIST_DIR}/components")
else()
  set(lockstep_missing "-o \"lockstep/*:with_program=True\" in conan install")
endif()
if(NOT lockstep_missing)
  set(lockstep_program_FOUND TRUE)
elseif(lockstep_FIND_REQUIRED_program)
  set(lockstep_FOUND FALSE)
  set(lockstep_NOT_FOUND_MESSAGE "The component program needs ${lockstep_missing}")
endif()
