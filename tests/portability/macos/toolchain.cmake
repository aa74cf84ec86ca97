# Cross-compiles for macOS on arm64, with what build.sh has put into the folder $LOCKSTEP_MACOS.
set(CMAKE_SYSTEM_NAME Darwin)
set(CMAKE_SYSTEM_VERSION 23.0.0)  # macOS 14
set(CMAKE_SYSTEM_PROCESSOR arm64)
set(CMAKE_CXX_COMPILER "$ENV{LOCKSTEP_MACOS}/bin/c++")
set(CMAKE_AR "$ENV{LOCKSTEP_MACOS}/bin/ar" CACHE FILEPATH "")
set(CMAKE_RANLIB "$ENV{LOCKSTEP_MACOS}/bin/ranlib" CACHE FILEPATH "")
set(CMAKE_INSTALL_NAME_TOOL false CACHE FILEPATH "CMake requires it, but no binary is installed")

set(CMAKE_FIND_ROOT_PATH "$ENV{LOCKSTEP_MACOS}")
set(CMAKE_PREFIX_PATH /)
foreach(kind IN ITEMS INCLUDE LIBRARY PACKAGE)
  set(CMAKE_FIND_ROOT_PATH_MODE_${kind} ONLY)
endforeach()
