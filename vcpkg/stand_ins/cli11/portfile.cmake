include("${CMAKE_CURRENT_LIST_DIR}/../headers.cmake")
install_system_headers(CLI11Config.cmake CLI11::CLI11 CLI)
