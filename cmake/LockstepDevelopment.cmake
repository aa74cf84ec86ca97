# Settings of lockstep's own programs (tests, examples, benchmarks, fuzzers). Nothing here reaches a user's targets:
# all of it is scoped to this project's directories.

set(CMAKE_RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

# ccache, unless the user chose a launcher. Precompiled headers need its help.
find_program(LOCKSTEP_CCACHE ccache DOC "Compiler cache, or empty for none")
mark_as_advanced(LOCKSTEP_CCACHE)
if(LOCKSTEP_CCACHE AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  set(CMAKE_CXX_COMPILER_LAUNCHER
      "${CMAKE_COMMAND}" -E env
      "GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864"  # huge pages halve a compiler's system time
      "CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime" "${LOCKSTEP_CCACHE}")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    add_compile_options(-fpch-preprocess)
  elseif(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    add_compile_options("SHELL:-Xclang -fno-pch-timestamp")
  endif()
endif()

# Warnings.
add_compile_options(-Wall -Wextra -Wpedantic -Wconversion -Wshadow)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13)
  # False alarms from inside <string> when std::string's operator+ is inlined (gcc.gnu.org/PR105651, PR105329), fixed
  # in g++ 13. AddressSanitizer finds the true ones.
  add_compile_options(-Wno-array-bounds -Wno-restrict -Wno-stringop-overflow)
  # And about Asio's coroutine frames, when their operator new is inlined and their operator delete is not.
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
  add_compile_definitions(ASIO_RECYCLING_ALLOCATOR_CACHE_SIZE=32)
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

# Compiles files of a target as one unit, so that the templates that they share are compiled once, not once a file: most
# of the time goes there. All files, or those given, as a group with a name. Names in them must not clash, also those in
# anonymous namespaces.
option(LOCKSTEP_JOIN_FILES "Compile related files of lockstep's own programs as one unit" ON)
function(lockstep_join_files target)
  if(NOT LOCKSTEP_JOIN_FILES)
    return()
  endif()
  set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
  # A file's names may hide another's. And g++ takes joined files for headers, whose local types would be a danger.
  target_compile_options(${target} PRIVATE -Wno-shadow $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
  if(ARGC GREATER 1)
    list(POP_FRONT ARGN group)
    set_target_properties(${target} PROPERTIES UNITY_BUILD_MODE GROUP)
    set_source_files_properties(${ARGN} PROPERTIES UNITY_GROUP ${group})
  endif()
endfunction()

# The examples and the tests link these. Benchmarks measure header-only use.
include("${CMAKE_CURRENT_LIST_DIR}/lockstepCompiled.cmake")
target_compile_options(lockstep_compiled_sim PRIVATE "$<$<CONFIG:Release>:-O1;-g0>")
