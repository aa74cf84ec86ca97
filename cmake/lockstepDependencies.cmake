# A file of its own: find_dependency() returns from the file that calls it when something is missing.
include(CMakeFindDependencyMacro)

# Debian's Asio and xxHash have no CMake package: their Find modules are installed beside this file.
list(PREPEND CMAKE_MODULE_PATH "${CMAKE_CURRENT_LIST_DIR}")
set(THREADS_PREFER_PTHREAD_FLAG ON)
find_dependency(Threads)
include("${CMAKE_CURRENT_LIST_DIR}/lockstepAsio.cmake")
find_dependency(${lockstep_asio_package})
find_dependency(xxHash)
