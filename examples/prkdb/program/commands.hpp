// The commands of the program prkdb.
#pragma once

#include "kit/cli.hpp"
#include "prkdb/prkdb.hpp"

namespace lockstep::prkdb {

void add_demo_command(examples::program& to);
void add_node_commands(examples::program& to);
void add_member_commands(examples::program& to);
void add_client_commands(examples::program& to);
void add_export_commands(examples::program& to);
void add_settings_command(examples::program& to);

examples::exit_code exit_code_of(fault kind);

/// `work` as a command's action, whose errors become exit codes.
examples::program::action action_of(std::function<void()> work);

/// NAME=HOST:PORT, with commas. An address without a name belongs to the name before it. @throws error: invalid.
std::vector<replica_node> parse_nodes(const std::string& flag, const std::vector<std::string>& lists);
/// NAME[=STRATEGY]. @throws error: invalid.
std::pair<std::string, strategy::rule> parse_collection(const std::string& given);

/// HOST:PORT, or a port on 127.0.0.1.
address parse_http_address(std::string_view text);

}  // namespace lockstep::prkdb
