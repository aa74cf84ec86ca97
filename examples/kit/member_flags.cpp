#include "kit/member_flags.hpp"

#include <filesystem>

namespace lockstep::examples {

void member_flags::add_to(CLI::App& app) {
  add_option(app, "--id", id, "This node's id")->check(CLI::Range(std::uint64_t{1}, UINT64_MAX));
  add_parsed(app, "--listen", listen, parse_member_address, "HOST:PORT",
             "Address for the other nodes and for clients; must match --peer, unless the host is 0.0.0.0");
  add_repeated(app, "--peer", peers, "ID=HOST:PORT[,...]",
               "All nodes of a new group, including this one; may be given more than once")
      ->allow_extra_args();
  add_flag(app, "--join", join, "Wait to be added to an existing group");
}

void member_flags::require_identity() const {
  if (id == 0) throw usage_error("--id is required");
  if (!listen) throw usage_error("--listen is required");
}

std::map<node_id, std::string> member_flags::founders(const std::string& log) const {
  if (!join && peers.empty()) throw usage_error("--peer is required: all nodes of the group, this one too; or --join");
  std::string flag = "--peer: ";
  try {
    std::map<node_id, std::string> found = parse_peers(peers);
    if (join) return {};
    flag.clear();  // the check names the flags itself
    check_peers(found, id, listen.value(), !std::filesystem::exists(log));
    return found;
  } catch (const std::invalid_argument& error) {
    throw usage_error(flag + error.what());
  }
}

}  // namespace lockstep::examples
