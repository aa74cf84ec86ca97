# What every public header promises, checked by check.sh. Label: headers.

foreach(check IN ITEMS pure floors moved old_names asio_version asio_moved names)
  add_test(NAME headers.${check} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/check.sh" ${check})
endforeach()
# What one compiler finds in its own headers, the other one finds too; that takes minutes.
foreach(check IN ITEMS "alone g++" "two_units g++" "two_units clang++" "refusals g++" "refusals clang++")
  separate_arguments(arguments UNIX_COMMAND "${check}")
  string(REPLACE " " "." name "headers.${check}")
  add_test(NAME ${name} COMMAND "${BASH_PROGRAM}" "${CMAKE_CURRENT_SOURCE_DIR}/check.sh" ${arguments})
  set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77)
endforeach()
set_tests_properties(headers.alone.g++ PROPERTIES PROCESSORS 2)
get_property(header_tests DIRECTORY PROPERTY TESTS)
set_tests_properties(${header_tests} PROPERTIES LABELS headers TIMEOUT 900)
