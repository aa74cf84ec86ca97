// chat_node: one node of a chat in which all clients see the same messages in the same order. node_flags.cpp has the
// flags; node.cpp puts the node together.
#include "chat/node_flags.hpp"

#include "kit/encryption.hpp"

using namespace lockstep::chat;
using namespace lockstep::examples;

int main(int argc, char** argv) {
  node_command command;
  program p("chat_node", "A node of a chat in which all clients see the same messages in the same order.",
            {{"the first of three", "chat_node --config configs/node1_local.yml"},
             {"with heartbeats and every delivery in its log",
              "chat_node --config configs/node1_local.yml --log-level debug"},
             {"without two leaders under a partition, and without lost messages (the same on every node)",
              "chat_node --config configs/node1_local.yml --majority-gate --quorum-acks"},
             {"the same on Raft", "chat_node --config configs/node1_local.yml --election raft"},
             {"a fourth node, for `chat_node members add`", "chat_node --config node4.yml --election raft --join"}},
            [&] { return run_node(command, p); });
  p.describe_exit_codes(
      {{exit_code::negative, "health: the node accepts no messages, as without a leader; members: change refused"},
       {exit_code::unreachable, "no node answers, or members finds no leader"}});
  add_tls_flags(p);
  add_node_flags(p, command);
  return p.run(argc, argv);
}
