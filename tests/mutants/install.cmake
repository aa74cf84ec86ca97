# Adds the hooked copies to installed headers, so that -DLOCKSTEP_MUTANTS alone selects them with any build system.
#
#   cmake -DOUTPUT=SCRATCH_DIRECTORY -DINSTALLED=INCLUDE_DIRECTORY -P install.cmake
include("${CMAKE_CURRENT_LIST_DIR}/hook.cmake")

list(FILTER paths INCLUDE REGEX "^include/")
list(TRANSFORM paths REPLACE "^include/lockstep/" "")
foreach(path IN LISTS paths)
  set(copy "lockstep/mutant/hooked/${path}")
  get_filename_component(directory "${INSTALLED}/${copy}" DIRECTORY)
  file(INSTALL "${OUTPUT}/include/lockstep/${path}" DESTINATION "${directory}")
  file(READ "${SOURCE}/include/lockstep/${path}" text)
  file(WRITE "$ENV{DESTDIR}${INSTALLED}/lockstep/${path}" "#ifndef LOCKSTEP_MUTANTS\n${text}#else\n#include \"${copy}\"\n#endif\n")
endforeach()
file(INSTALL "${OUTPUT}/include/lockstep/mutant/hooked_marker" DESTINATION "${INSTALLED}/lockstep/mutant")
