find_package(yaml-cpp REQUIRED)
set(yaml_library yaml-cpp)
if(LOCKSTEP_STATIC) # the package's target is the shared one
  find_library(yaml_cpp_LIBRARY yaml-cpp REQUIRED)
  set(yaml_library "${yaml_cpp_LIBRARY}")
endif()

# What a client and a node say to each other.
add_library(chat_protocol STATIC protocol.cpp text.cpp)
target_link_libraries(chat_protocol PUBLIC lockstep_examples_common lockstep_compiled_sequencer)
lockstep_join_files(chat_protocol)

# What the programs and the tests need of the example.
add_library(chat STATIC agreement.cpp config.cpp log_lines.cpp narrator.cpp neighbours.cpp presence.cpp record.cpp
                        room.cpp transcript.cpp)
target_link_libraries(chat PUBLIC chat_protocol PRIVATE ${yaml_library})
lockstep_join_files(chat)

add_executable(chat_node bully_order.cpp chat_node.cpp health.cpp node.cpp node_flags.cpp node_program.cpp
                         numbering.cpp raft_order.cpp)
target_link_libraries(chat_node PRIVATE chat lockstep_examples_members monitoring)
lockstep_join_files(chat_node)

add_executable(chat_log chat_log.cpp)
target_link_libraries(chat_log PRIVATE chat)

# The clients.
find_library(ncursesw_LIBRARY ncursesw REQUIRED)
add_library(chat_client STATIC client.cpp load.cpp scrollback.cpp)
target_link_libraries(chat_client PUBLIC chat_protocol)
lockstep_join_files(chat_client)

add_executable(chat_client_tui chat_client_tui.cpp conversation.cpp screen.cpp)
target_link_libraries(chat_client_tui PRIVATE chat_client "${ncursesw_LIBRARY}")
lockstep_join_files(chat_client_tui main chat_client_tui.cpp conversation.cpp)  # curses.h defines macros such as erase

add_executable(chat_load chat_load.cpp)
target_link_libraries(chat_load PRIVATE chat_client)
