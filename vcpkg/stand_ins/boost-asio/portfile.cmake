include("${CMAKE_CURRENT_LIST_DIR}/../headers.cmake")
install_system_headers(BoostConfig.cmake Boost::asio boost/version.hpp)
