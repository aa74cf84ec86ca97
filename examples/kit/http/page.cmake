# Makes the page.html in `folder` available to a target as <NAME/page.hpp>, where NAME is the folder's. @STYLE@ there is
# page.css, and @SCRIPT@ is page.js.
function(lockstep_embed_page target folder)
  set(here "${CMAKE_CURRENT_FUNCTION_LIST_DIR}")
  get_filename_component(EXAMPLE "${folder}" NAME)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
               "${folder}/page.html" "${here}/page.css" "${here}/page.js")
  file(READ "${here}/page.css" STYLE)
  file(READ "${here}/page.js" SCRIPT)
  file(READ "${folder}/page.html" PAGE)
  string(REPLACE "@STYLE@" "${STYLE}" PAGE "${PAGE}")
  string(REPLACE "@SCRIPT@" "${SCRIPT}" PAGE "${PAGE}")
  configure_file("${here}/page.hpp.in" include/${EXAMPLE}/page.hpp @ONLY)
  target_include_directories(${target} PRIVATE "${CMAKE_CURRENT_BINARY_DIR}/include")
endfunction()
