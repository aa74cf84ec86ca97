// prkdb: runs the nodes of a database of JSON records, and reads and writes it.

#include "common/encryption.hpp"
#include "prkdb/program/commands.hpp"

namespace lockstep::prkdb {
using namespace examples;

exit_code exit_code_of(fault kind) {
  switch (kind) {
    case fault::version_mismatch:
    case fault::other_history:
    case fault::refused:
    case fault::gone: return exit_code::negative;
    case fault::not_leader:
    case fault::unavailable: return exit_code::unreachable;
    case fault::outcome_unknown: return exit_code::outcome_unknown;
    default: return exit_code::usage;
  }
}

program::action action_of(std::function<void()> work) {
  return [work = std::move(work)] {
    try {
      work();
    } catch (const error& why) {
      throw exit_error(exit_code_of(why.kind()), escape(why.what()));
    }
    return exit_code::ok;
  };
}

address parse_http_address(std::string_view text) {
  if (text.starts_with("unix:")) throw std::invalid_argument("HTTP needs a TCP port");
  return text.find(':') == std::string_view::npos ? address("127.0.0.1", parse_port(text)) : parse_address(text);
}

}  // namespace lockstep::prkdb

int main(int argc, char** argv) {
  using namespace lockstep;
  examples::program all("prkdb", "Replicated collections of JSON records.",
                        {{"a leader and two followers", "prkdb demo"},
                         {"write", R"(prkdb put order 11 '{"cents": 250}')"},
                         {"read at a follower", "prkdb get order 11 --addr localhost:8081"}});
  examples::add_tls_flags(all);
  prkdb::add_demo_command(all);
  prkdb::add_node_commands(all);
  prkdb::add_member_commands(all);
  prkdb::add_client_commands(all);
  return all.run(argc, argv);
}
