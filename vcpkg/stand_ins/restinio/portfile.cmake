include("${CMAKE_CURRENT_LIST_DIR}/../headers.cmake")
install_system_headers(restinio-config.cmake restinio::restinio restinio)
