# Packages headers of the system under the CMake names that vcpkg's own port has. The target defines STAND_IN_<port>,
# which proves to a consumer that it got this package, although the same headers are on its default path.
function(install_system_headers config_file target)
  string(REGEX REPLACE "-.*" "" name "${PORT}")
  list(TRANSFORM ARGN PREPEND "/usr/include/" OUTPUT_VARIABLE headers)
  file(COPY ${headers} DESTINATION "${CURRENT_PACKAGES_DIR}/include")
  file(WRITE "${CURRENT_PACKAGES_DIR}/share/${PORT}/copyright" "See the system's package.\n")
  file(WRITE "${CURRENT_PACKAGES_DIR}/share/${PORT}/${config_file}" "
    if(NOT TARGET ${target})
      add_library(${target} INTERFACE IMPORTED)
      target_include_directories(${target} INTERFACE \"\${CMAKE_CURRENT_LIST_DIR}/../../include\")
      target_compile_definitions(${target} INTERFACE STAND_IN_${name})
    endif()")
endfunction()
