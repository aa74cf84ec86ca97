# The HTTP server of all nodes.
find_path(restinio_INCLUDE_DIR restinio/all.hpp REQUIRED)
if(EXISTS "${restinio_INCLUDE_DIR}/restinio/core.hpp")  # since 0.7
  find_path(http_parser_INCLUDE_DIR llhttp.h REQUIRED)
  find_library(http_parser_LIBRARY llhttp REQUIRED)
  find_path(expected_lite_INCLUDE_DIR nonstd/expected.hpp REQUIRED)
else()
  find_path(http_parser_INCLUDE_DIR http_parser.h REQUIRED)
  find_library(http_parser_LIBRARY http_parser REQUIRED)
endif()

add_library(monitoring STATIC http_listener.cpp http_server.cpp)
target_include_directories(monitoring SYSTEM PUBLIC "${restinio_INCLUDE_DIR}"
                           PRIVATE "${http_parser_INCLUDE_DIR}" ${expected_lite_INCLUDE_DIR})
target_link_libraries(monitoring PUBLIC lockstep_examples_basics "${http_parser_LIBRARY}")

# Links a program with it and with the library of metric_families.hpp, and makes the caller's page.html available as
# <example>/page.hpp. @STYLE@ there is page.css, and @SCRIPT@ is page.js.
function(lockstep_add_page target)
  set(here "${CMAKE_CURRENT_FUNCTION_LIST_DIR}")
  get_filename_component(EXAMPLE "${CMAKE_CURRENT_SOURCE_DIR}" NAME)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS page.html "${here}/page.css" "${here}/page.js")
  file(READ "${here}/page.css" STYLE)
  file(READ "${here}/page.js" SCRIPT)
  file(READ page.html PAGE)
  string(REPLACE "@STYLE@" "${STYLE}" PAGE "${PAGE}")
  string(REPLACE "@SCRIPT@" "${SCRIPT}" PAGE "${PAGE}")
  configure_file("${here}/page.hpp.in" include/${EXAMPLE}/page.hpp @ONLY)
  target_include_directories(${target} PRIVATE "${CMAKE_CURRENT_BINARY_DIR}/include")
  find_path(prometheus_cpp_INCLUDE_DIR prometheus/text_serializer.h REQUIRED)
  find_library(prometheus_cpp_core_LIBRARY prometheus-cpp-core REQUIRED)
  target_include_directories(${target} SYSTEM PRIVATE "${prometheus_cpp_INCLUDE_DIR}")
  target_link_libraries(${target} PRIVATE monitoring lockstep_examples_common "${prometheus_cpp_core_LIBRARY}")
endfunction()
