// cityhall's commands with their flags, as --help shows them.
#pragma once

#include "cityhall/commands.hpp"
#include "common/cli.hpp"

namespace lockstep::cityhall {

// Each adds a command whose flags are parsed into `command`. It must live as long as the program.
void add_leader(examples::program& to, leader_command& command);
void add_replica(examples::program& to, replica_command& command);
void add_client(examples::program& to, client_command& command);
void add_verify(examples::program& to, verify_command& command);

}  // namespace lockstep::cityhall
