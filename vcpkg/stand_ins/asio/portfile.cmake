include("${CMAKE_CURRENT_LIST_DIR}/../headers.cmake")
install_system_headers(asio-config.cmake asio::asio asio asio.hpp)
