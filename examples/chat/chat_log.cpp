// chat_log: verifies the transcripts of the nodes. This file is its command line.
#include "chat/agreement.hpp"

#include "kit/cli.hpp"
#include "kit/output.hpp"

#include <string>
#include <vector>

using namespace lockstep::chat;
using namespace lockstep::examples;

int main(int argc, char** argv) {
  std::vector<std::string> files;
  program p("chat_log", "Checks the message files that chat nodes write.",
            {{"whether all nodes delivered the same messages in one order", "chat_log verify data/logs/node_*.jsonl"}});
  p.describe_exit_codes({{exit_code::negative, "the files do not agree"},
                         {exit_code::unreachable, unused_code},
                         {exit_code::outcome_unknown, unused_code},
                         {exit_code::address_in_use, unused_code},
                         {exit_code::data_dir_locked, unused_code}});
  CLI::App& verify =
      p.add_command(p.root(), "verify",
                    "Verify the checksum chain of each file, and that all files have the same order. A node that is "
                    "behind agrees if its messages are a prefix of the others'.",
                    {{"three nodes that share a directory", "chat_log verify data/logs/node_*.jsonl"}}, [&] {
                      const verification done = verify_files(files);
                      write_out(done.text);
                      return done.agree ? exit_code::ok : exit_code::negative;
                    });
  add_option(verify, "FILE", files, "node_N_messages.jsonl of each node")->required();
  return p.run(argc, argv);
}
