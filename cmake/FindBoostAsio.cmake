# Finds Boost's headers. Sets BoostAsio_FOUND, and either BoostAsio_TARGET or Boost_INCLUDE_DIR.
#
# A Boost that the project has already is preferred, then Boost_INCLUDE_DIR, then a package configuration. Last the
# header is searched. lockstep/base/asio_flavor.hpp checks the version.

if(NOT TARGET Boost::asio AND NOT TARGET Boost::headers AND NOT Boost_INCLUDE_DIR)
  find_package(Boost CONFIG QUIET)
endif()

include(FindPackageHandleStandardArgs)
set(BoostAsio_TARGET "")
if(TARGET Boost::asio)  # as a subdirectory, Boost has an empty Boost::headers
  set(BoostAsio_TARGET Boost::asio)
elseif(TARGET Boost::headers)
  set(BoostAsio_TARGET Boost::headers)
endif()
if(BoostAsio_TARGET)
  find_package_handle_standard_args(BoostAsio REQUIRED_VARS BoostAsio_TARGET)
  return()
endif()

find_path(Boost_INCLUDE_DIR boost/asio.hpp DOC "Directory of boost/asio.hpp")
mark_as_advanced(Boost_INCLUDE_DIR)
find_package_handle_standard_args(
  BoostAsio REQUIRED_VARS Boost_INCLUDE_DIR
  REASON_FAILURE_MESSAGE "install Boost 1.81 or newer (Debian 12: libboost1.81-dev) or set Boost_INCLUDE_DIR")
