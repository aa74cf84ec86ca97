# What every public header promises, checked by the scripts in this folder. Label: headers.

function(lockstep_add_header_test name script)
  add_test(NAME headers.${name} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/${script}" ${ARGN})
  set_tests_properties(headers.${name} PROPERTIES LABELS headers TIMEOUT 900 SKIP_RETURN_CODE 77)
endfunction()

function(lockstep_add_platform compiler library standard depth)
  lockstep_add_header_test(${compiler}.${library}.${standard} platform.sh ${ARGV})
endfunction()

foreach(check IN ITEMS alone pure floors moved asio_version asio_moved asio_refusals flavor boost mixed_flavors)
  lockstep_add_header_test(${check} check.sh ${check})
endforeach()
foreach(compiler IN ITEMS g++ clang++)
  lockstep_add_header_test(refusals.${compiler} check.sh refusals ${compiler})
  lockstep_add_header_test(value_errors.${compiler} value_errors.sh ${compiler})
  lockstep_add_header_test(near_misses.${compiler} near_misses.sh ${compiler})
  lockstep_add_header_test(foreign_refused.${compiler} foreign/refused.sh ${compiler})
  lockstep_add_header_test(foreign_accepted.${compiler} foreign/accepted.sh ${compiler})
endforeach()

# Its label is package, because only `./dev package` builds lockstep-ctl first.
lockstep_add_header_test(protobuf foreign/protobuf.sh clang++)
set_tests_properties(headers.protobuf PROPERTIES LABELS package ENVIRONMENT "LOCKSTEP_BIN=${PROJECT_BINARY_DIR}/bin")

# Instantiating the blocks doubles the time, so each pair of compiler and library does it in one standard at least.
# For g++ and for clang 22, the release and the sanitizer builds of the tests do it.
lockstep_add_platform(g++ libstdc++ c++20 link)
lockstep_add_platform(g++ libstdc++ c++23 parse)
lockstep_add_platform(g++-12 libstdc++ c++20 real)
lockstep_add_platform(g++-12 libstdc++ c++23 parse)
lockstep_add_platform(clang++-22 libstdc++ c++20 link)
lockstep_add_platform(clang++-22 libstdc++ c++23 parse)
lockstep_add_platform(clang++-14 libstdc++ c++20 real)
lockstep_add_platform(clang++-14 libstdc++ c++23 parse)
lockstep_add_platform(clang++-14 libc++ c++20 real)
lockstep_add_platform(clang++-14 libc++ c++23 parse)
lockstep_add_platform(clang++-19 libstdc++ c++20 parse)
lockstep_add_platform(clang++-19 libstdc++ c++23 real)
lockstep_add_platform(clang++-19 libc++ c++20 real)
lockstep_add_platform(clang++-19 libc++ c++23 sim)
