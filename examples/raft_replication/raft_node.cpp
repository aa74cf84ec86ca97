// raft_node: a member of a replicated key-value map, with a shell. node_flags.cpp has the flags; replica.cpp puts
// the node together.
#include "kit/encryption.hpp"
#include "raft_replication/node_flags.hpp"

using namespace lockstep::examples;
using namespace lockstep::raft_replication;

int main(int argc, char** argv) {
  node_command command;
  program p("raft_node", "One node of a key-value map that is replicated by Raft, with a shell.",
            {{"the first of three",
              "raft_node --id 1 --listen 127.0.0.1:7101 "
              "--peer 1=127.0.0.1:7101,2=127.0.0.1:7102,3=127.0.0.1:7103"},
             {"a node that joins later (type ADD 4 127.0.0.1:7104 in a member's shell)",
              "raft_node --id 4 --listen 127.0.0.1:7104 --join"}},
            [&] { return run_node(command); });
  p.describe_exit_codes({{exit_code::negative, unused_code}});
  add_tls_flags(p);
  add_node_flags(p, command);
  p.add_command(p.root(), "recover",
                "Begin a new group with this node's data, when a majority of the old one is lost for good.",
                {{"on the survivor with the longest log, while it is stopped",
                  "raft_node recover --id 3 --listen 127.0.0.1:7103"}},
                [&] { return recover(command); });
  return p.run(argc, argv);
}
