# The files of the library, relative to the folder above this one. The installed lockstep::prkdb builds them too.
foreach(part IN ITEMS core node http)
  file(GLOB prkdb_${part}_sources CONFIGURE_DEPENDS RELATIVE "${CMAKE_CURRENT_LIST_DIR}/.."
       "${CMAKE_CURRENT_LIST_DIR}/${part}/*.cpp")
endforeach()
list(APPEND prkdb_node_sources prkdb/client.cpp prkdb/replication_manager.cpp)
set(prkdb_common_sources common/exit_codes.cpp common/logging.cpp common/output.cpp common/terminal.cpp common/utf8.cpp
                         common/values.cpp)
set(prkdb_monitoring_sources monitoring/http_listener.cpp monitoring/http_server.cpp)
