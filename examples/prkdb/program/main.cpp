// prkdb: runs the nodes of a database of JSON records, and reads and writes it.

#include "kit/encryption.hpp"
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

std::vector<replica_node> parse_nodes(const std::string& flag, const std::vector<std::string>& lists) {
  std::vector<replica_node> all;
  for (const std::string& list : lists) {
    const std::size_t before = all.size();
    for (std::string part : CLI::detail::split(list, ',')) {
      const std::size_t sign = CLI::detail::trim(part).find('=');
      if (sign != std::string::npos) {
        all.push_back({part.substr(0, sign), part.substr(sign + 1)});
      } else if (all.size() != before) {
        all.back().address += "," + part;
      } else {
        throw error(fault::invalid, flag + " '" + list + "': expected NAME=HOST:PORT");
      }
    }
  }
  return all;
}

std::pair<std::string, strategy::rule> parse_collection(const std::string& given) {
  const std::size_t sign = given.find('=');
  for (const strategy& each : {keep_leader(), last_write(), field_by_field()}) {
    if (sign == std::string::npos || given.substr(sign + 1) == name_of(each.by))
      return {given.substr(0, sign), each.by};
  }
  throw error(fault::invalid, "--collection " + given + ": expected keep_leader, last_write or field_by_field");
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
                         {"read at a follower", "prkdb get order 11 --endpoints localhost:8081"}});
  all.describe_exit_codes(
      {{examples::exit_code::ok, "success, also for del of a missing record"},
       {examples::exit_code::negative,
        "no such record or version, unhealthy (also without a leader), refused, or changes gone"},
       {examples::exit_code::usage, "wrong arguments, an invalid record, or a token without the right"},
       {examples::exit_code::unreachable,
        "cannot connect, or the node is not the leader or cannot serve the request now"}});
  examples::add_tls_flags(all);
  prkdb::add_demo_command(all);
  prkdb::add_node_commands(all);
  prkdb::add_member_commands(all);
  prkdb::add_client_commands(all);
  prkdb::add_export_commands(all);
  prkdb::add_settings_command(all);
  return all.run(argc, argv);
}
