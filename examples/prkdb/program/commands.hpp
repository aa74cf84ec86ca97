// The commands of the program prkdb.
#pragma once

#include "common/cli.hpp"
#include "prkdb/prkdb.hpp"

namespace lockstep::prkdb {

void add_demo_command(examples::program& to);
void add_node_commands(examples::program& to);
void add_member_commands(examples::program& to);
void add_client_commands(examples::program& to);

examples::exit_code exit_code_of(fault kind);

/// `work` as a command's action, whose errors become exit codes.
examples::program::action action_of(std::function<void()> work);

/// HOST:PORT, or a port on 127.0.0.1.
address parse_http_address(std::string_view text);

}  // namespace lockstep::prkdb
