include("${CMAKE_CURRENT_LIST_DIR}/../headers.cmake")
install_system_headers(xxHashConfig.cmake xxHash::xxhash xxhash.h)
