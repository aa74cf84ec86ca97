# The template and the example of each block, as one user's project. build.sh builds it for macOS.
cmake_minimum_required(VERSION 4.4)
project(lockstep_on_macos LANGUAGES CXX)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # there are none, and zig has no scanner

get_filename_component(checkout ../../.. ABSOLUTE)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")
add_compile_options(-Wall -Wextra -Wpedantic -Wconversion -Wshadow -Werror)
# zig links its own libc++. With these annotations, it refuses what the system's libc++ lacks, as Apple's compiler does.
add_compile_options(-U_LIBCPP_HAS_VENDOR_AVAILABILITY_ANNOTATIONS -D_LIBCPP_HAS_VENDOR_AVAILABILITY_ANNOTATIONS=1)

find_package(OpenSSL REQUIRED)
set(LOCKSTEP_URL "${checkout}" CACHE STRING "")
set(FETCHCONTENT_SOURCE_DIR_LOCKSTEP "${checkout}")
add_subdirectory("${checkout}/template" template)
set_property(TARGET lockstep PROPERTY INTERFACE_SYSTEM_INCLUDE_DIRECTORIES)  # shows its warnings

function(add_examples library)
  foreach(example IN LISTS ARGN)
    cmake_path(GET example FILENAME name)
    add_executable(${name} "${checkout}/examples/${example}.cpp")
    target_link_libraries(${name} PRIVATE lockstep::${library})
  endforeach()
endfunction()

add_examples(tls quickstart/quickstart)
add_examples(compiled_blocks small/blocks/frames small/thermometer/thermometer small/job_queue/job_queue
             small/mirrored_log/mirrored_log)
add_examples(compiled small/blocks/guests small/replicated_counter/replicated_counter)
add_examples(compiled_sequencer small/blocks/invoices small/ordered_lines/ordered_lines)

# The header-only program also gets the headers that no example includes.
file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE "${checkout}/include" "${checkout}/include/*.hpp")
list(FILTER headers EXCLUDE REGEX "/detail/|/compiled[./]")
list(TRANSFORM headers REPLACE ".+" "#include <\\0>")
list(JOIN headers "\n" includes)
file(CONFIGURE OUTPUT headers.cpp CONTENT "${includes}\n")
target_sources(quickstart PRIVATE "${PROJECT_BINARY_DIR}/headers.cpp")
