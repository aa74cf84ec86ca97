# Each tests/fuzz/<stem>.cpp defines LLVMFuzzerTestOneInput; its corpus is tests/fuzz/corpus/<stem>/.
# With LOCKSTEP_BUILD_FUZZERS it becomes fuzz_<stem>, a libFuzzer program. Otherwise it becomes fuzz_replay_<stem>,
# which runs the corpus once, as a test.

if(LOCKSTEP_BUILD_FUZZERS AND NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  message(FATAL_ERROR "LOCKSTEP_BUILD_FUZZERS needs clang (preset `fuzz`), not ${CMAKE_CXX_COMPILER_ID}")
endif()

if(LOCKSTEP_SANITIZE AND NOT LOCKSTEP_BUILD_FUZZERS)  # the fuzzers run their corpus under the sanitizers
  return()
endif()

file(GLOB fuzz_sources CONFIGURE_DEPENDS *.cpp)
foreach(source IN LISTS fuzz_sources)
  cmake_path(GET source STEM stem)
  if(LOCKSTEP_BUILD_FUZZERS)
    set(target fuzz_${stem})
    add_executable(${target} ${source})
    target_compile_options(${target} PRIVATE -fsanitize=fuzzer)
    target_link_options(${target} PRIVATE -fsanitize=fuzzer)
  else()
    set(target fuzz_replay_${stem})
    add_executable(${target} ${source} ../support/fuzz_replay_main.cpp)
    lockstep_join_files(${target})
    lockstep_use_precompiled(${target} lockstep_tests_pch)
    target_link_libraries(${target} PRIVATE lockstep_compiled_sequencer)
    lockstep_part_needs(fuzz ${target})
    add_test(NAME fuzz_replay.${stem} COMMAND ${target} "${CMAKE_CURRENT_SOURCE_DIR}/corpus/${stem}")
    set_tests_properties(fuzz_replay.${stem} PROPERTIES LABELS fuzz.fuzz TIMEOUT 120)
  endif()
  target_link_libraries(${target} PRIVATE lockstep::lockstep)
  target_include_directories(${target} PRIVATE .. ../support "${PROJECT_SOURCE_DIR}/examples")
endforeach()
