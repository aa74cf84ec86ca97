include("${CMAKE_CURRENT_LIST_DIR}/../headers.cmake")
install_system_headers(BoostConfig.cmake Boost::asio)
file(WRITE "${CURRENT_PACKAGES_DIR}/include/boost/stand_in.hpp" "")  # vcpkg wants a header
