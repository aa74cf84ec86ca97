# The files of the library, relative to the folder above this one. The installed lockstep::prkdb builds them too.
foreach(part IN ITEMS core node http)
  file(GLOB prkdb_${part}_sources CONFIGURE_DEPENDS RELATIVE "${CMAKE_CURRENT_LIST_DIR}/.."
       "${CMAKE_CURRENT_LIST_DIR}/${part}/*.cpp")
endforeach()
list(APPEND prkdb_node_sources prkdb/client.cpp prkdb/replication_manager.cpp)
set(prkdb_kit_sources kit/exit_codes.cpp kit/logging.cpp kit/output.cpp kit/ready.cpp kit/terminal.cpp kit/utf8.cpp
                      kit/values.cpp)
set(prkdb_monitoring_sources kit/http/http_server.cpp)
