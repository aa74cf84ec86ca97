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

include(page.cmake)

# Links a program with it and with the library of metric_families.hpp, and embeds the caller's page.html.
function(lockstep_add_page target)
  lockstep_embed_page(${target} "${CMAKE_CURRENT_SOURCE_DIR}")
  find_path(prometheus_cpp_INCLUDE_DIR prometheus/text_serializer.h REQUIRED)
  find_library(prometheus_cpp_core_LIBRARY prometheus-cpp-core REQUIRED)
  target_include_directories(${target} SYSTEM PRIVATE "${prometheus_cpp_INCLUDE_DIR}")
  target_link_libraries(${target} PRIVATE monitoring lockstep_examples_common "${prometheus_cpp_core_LIBRARY}")
endfunction()
