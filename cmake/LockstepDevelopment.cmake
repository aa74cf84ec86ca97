# Settings of lockstep's own programs (tests, examples, benchmarks, fuzzers). Nothing here reaches a user's targets:
# all of it is scoped to this project's directories.

set(CMAKE_RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")
set(CMAKE_CXX_STANDARD 23)  # the installed headers keep to C++20: tests/headers and the template compile them as that
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 15)
  set(CMAKE_CXX_STANDARD 20)  # as C++23, it takes std::is_constant_evaluated() for true at run time
endif()
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

# ccache, unless the user chose a launcher. Checkouts share its results as long as no source, generated file or macro
# holds an absolute path.
find_program(LOCKSTEP_CCACHE ccache DOC "Compiler cache, or empty for none")
mark_as_advanced(LOCKSTEP_CCACHE)
if(LOCKSTEP_CCACHE AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  set(CMAKE_CXX_COMPILER_LAUNCHER
      sh "${CMAKE_CURRENT_LIST_DIR}/cached_compiler.sh" "${LOCKSTEP_CCACHE}" "${PROJECT_SOURCE_DIR}")
  # ccache makes the paths relative to the build directory, except those in a precompiled header.
  file(RELATIVE_PATH sources_from_build "${PROJECT_BINARY_DIR}" "${PROJECT_SOURCE_DIR}")
  add_compile_options("-ffile-prefix-map=${PROJECT_SOURCE_DIR}/=${sources_from_build}")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    add_compile_options(-fpch-preprocess)
  elseif(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    add_compile_options("SHELL:-Xclang -fno-pch-timestamp")
  endif()
endif()

# The objects of unoptimized builds are large, and lld links them several times as fast.
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND NOT LOCKSTEP_STATIC)
  include(CheckLinkerFlag)
  check_linker_flag(CXX -fuse-ld=lld LOCKSTEP_HAS_LLD)
  if(LOCKSTEP_HAS_LLD)
    add_link_options(-fuse-ld=lld)
  endif()
endif()

# Warnings.
add_compile_options(-Wall -Wextra -Wpedantic -Wconversion -Wshadow)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13)
  # False alarms from inside <string> when std::string's operator+ is inlined (gcc.gnu.org/PR105651, PR105329), fixed
  # in g++ 13. AddressSanitizer finds the true ones.
  add_compile_options(-Wno-array-bounds -Wno-restrict -Wno-stringop-overflow)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # A false alarm about Asio's coroutine frames, when their operator new is inlined and their operator delete is not
  # (gcc.gnu.org/PR109224).
  add_compile_options(-Wno-mismatched-new-delete)
endif()
if(LOCKSTEP_WERROR)
  add_compile_options(-Werror)
endif()

# g++ collects its garbage so often that it takes an eighth of the time; this costs 0.3 GB for the largest files.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  add_compile_options("SHELL:--param ggc-min-heapsize=3000000")
endif()

# Asio keeps 2 freed coroutine frames a thread for the next ones; with more, steady work allocates nothing
# (docs/building.md). Every unit of a program must agree on it. Not under a sanitizer, which should see frames that are
# used after they ended.
if(NOT LOCKSTEP_SANITIZE)
  add_compile_definitions($<$<BOOL:${LOCKSTEP_USE_BOOST_ASIO}>:BOOST_>ASIO_RECYCLING_ALLOCATOR_CACHE_SIZE=32)
endif()

# Sanitizers.
if(LOCKSTEP_SANITIZE)
  add_compile_options("-fsanitize=${LOCKSTEP_SANITIZE}" -fno-sanitize-recover=all -fno-omit-frame-pointer)
  add_link_options("-fsanitize=${LOCKSTEP_SANITIZE}")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND LOCKSTEP_SANITIZE MATCHES "undefined")
    # Calls through coroutine frames are not calls through the function type that this check knows.
    add_compile_options(-fno-sanitize=function)
    if(NOT LOCKSTEP_BUILD_FUZZERS)
      # These check each use of a pointer, and make a third of the code. The fuzzers keep them, for the parsers;
      # AddressSanitizer still reports an access through a null pointer.
      add_compile_options(-fno-sanitize=null,alignment,vptr)
    endif()
  endif()
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND LOCKSTEP_SANITIZE MATCHES "address")
    # A false alarm from inside <regex> (gcc.gnu.org/PR105562).
    add_compile_options(-Wno-maybe-uninitialized)
  endif()
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND LOCKSTEP_SANITIZE MATCHES "thread")
    # Asio uses atomic_thread_fence, which g++ says ThreadSanitizer does not model.
    add_compile_options(-Wno-tsan)
  endif()
endif()

# Static programs. Debian has some libraries only as shared ones: what needs those cannot be linked then.
if(LOCKSTEP_STATIC)
  set(CMAKE_FIND_LIBRARY_SUFFIXES .a .so)
  set(OPENSSL_USE_STATIC_LIBS ON)
  add_link_options(-static)
endif()

find_package(OpenSSL REQUIRED)  # of lockstep::tls

# For a release build of programs that take longer to compile than to run. xxHash 0.8.1 needs the macro with -Og.
set(lockstep_quick_to_compile
    "$<$<CONFIG:Release>:-Og;-g0;-DXXH_NO_INLINE_HINTS=1;$<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>>")

# For the code in which the tests spend their time. -O1 gives most of the speed of -O2, and compiles in two thirds of
# its time. At that level, g++ 12 reports the copy of an empty std::optional<bool>.
set(lockstep_quick_to_run "$<$<CONFIG:Release,Quick>:-O1;-g0;$<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>>")
if(LOCKSTEP_SANITIZE MATCHES "address")
  set(lockstep_quick_to_run -O1 "$<$<CXX_COMPILER_ID:Clang>:-fsanitize-address-outline-instrumentation>")
endif()

# Compiles files of a target as one unit, so that the templates that they share are compiled once, not once a file: most
# of the time goes there. All files, or those given, as a group with a name. Names in them must not clash, also those in
# anonymous namespaces. CMake's UNITY_BUILD would write absolute paths into the unit.
option(LOCKSTEP_JOIN_FILES "Compile related files of lockstep's own programs as one unit" ON)
function(lockstep_join_files target)
  if(NOT LOCKSTEP_JOIN_FILES)
    return()
  endif()
  get_target_property(sources ${target} SOURCES)
  set(unit ${target})
  set(files ${sources})
  if(ARGC GREATER 1)
    set(files ${ARGN})
    list(POP_FRONT files group)
    string(APPEND unit .${group})
  endif()
  if(NOT files)
    return()
  endif()

  set(content "")
  foreach(file IN LISTS files)
    cmake_path(ABSOLUTE_PATH file NORMALIZE)
    cmake_path(RELATIVE_PATH file BASE_DIRECTORY "${PROJECT_SOURCE_DIR}")
    string(APPEND content "#include \"${file}\"\n")
  endforeach()
  set(unit "${PROJECT_BINARY_DIR}/joined/${unit}.cpp")
  file(CONFIGURE OUTPUT "${unit}" CONTENT "${content}")
  list(REMOVE_ITEM sources ${files})
  set_property(TARGET ${target} PROPERTY SOURCES ${sources} "${unit}")
  target_include_directories(${target} PRIVATE "${PROJECT_SOURCE_DIR}")
  # A file's names may hide another's. And g++ takes joined files for headers, whose local types would be a danger.
  target_compile_options(${target} PRIVATE -Wno-shadow $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
endfunction()

# The target `name` precompiles `header`, which is named as in #include <...>.
function(lockstep_add_precompiled name header)
  set(unit "${CMAKE_CURRENT_BINARY_DIR}/lockstep_units/${name}.cpp")
  file(CONFIGURE OUTPUT "${unit}" CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL "${unit}")
  target_link_libraries(${name} PUBLIC lockstep::lockstep)
  target_precompile_headers(${name} PRIVATE "<${header}>")
  # By hand, not by linking the compiled libraries: each target links only those that it needs.
  target_compile_definitions(${name} PUBLIC LOCKSTEP_SEPARATE_COMPILATION LOCKSTEP_SEPARATE_SEQUENCER)
endfunction()

function(lockstep_use_precompiled target name)
  target_link_libraries(${target} PRIVATE ${name})
  target_precompile_headers(${target} REUSE_FROM ${name})
endfunction()

# A precompiled header fits only the optimization that it was made with: clang refuses another, and g++ 12 crashes.
function(lockstep_optimize_for_tests target)
  target_compile_options(${target} PRIVATE "${lockstep_quick_to_run}")
  set_target_properties(${target} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
endfunction()

# Of an inline function's copies the linker keeps the first. That must be the optimized library's, not the program's:
# the library would otherwise call unoptimized code, and the long tests take half as long again.
function(lockstep_link_first library)
  target_link_options(${library} INTERFACE "$<TARGET_OBJECTS:${library}>")
endfunction()

# The examples and the tests link these. Benchmarks measure header-only use.
include("${CMAKE_CURRENT_LIST_DIR}/lockstepCompiled.cmake")
set(lockstep_simulator_libraries compiled_sim_blocks compiled_sim_raft compiled_sim_shipping compiled_sim)
foreach(library IN LISTS lockstep_simulator_libraries)
  lockstep_optimize_for_tests(lockstep_${library})
  lockstep_link_first(lockstep_${library})
endforeach()
if(CMAKE_BUILD_TYPE STREQUAL "Quick")
  foreach(library IN ITEMS compiled_blocks compiled_raft compiled compiled_sequencer)
    target_compile_options(lockstep_${library} PRIVATE -O1)
    lockstep_link_first(lockstep_${library})
  endforeach()
endif()

# The programs' folders by their names: lockstep_folder_of_<name> is the path of each of lockstep_program_folders.
# The first of a name counts: examples/ also has links to small/, for paths that released manuals name.
set(lockstep_program_folders "")
foreach(place IN ITEMS examples/small examples tools)
  set(parent "${PROJECT_SOURCE_DIR}/${place}")
  file(GLOB names CONFIGURE_DEPENDS LIST_DIRECTORIES true RELATIVE "${parent}" "${parent}/*")
  foreach(name IN LISTS names)
    if(IS_DIRECTORY "${parent}/${name}" AND NOT name IN_LIST lockstep_program_folders)
      list(APPEND lockstep_program_folders ${name})
      set(lockstep_folder_of_${name} "${parent}/${name}")
    endif()
  endforeach()
endforeach()
list(REMOVE_ITEM lockstep_program_folders small)
list(SORT lockstep_program_folders)
