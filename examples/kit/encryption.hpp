// --tls-cert, --tls-key and --tls-ca: encrypted connections for a whole program.
#pragma once

#include <lockstep/env/real.hpp>

#include "kit/cli.hpp"

namespace lockstep::examples {

/// Accepts the flags before or after any command. With them, run_to_end() and run_client() encrypt what they connect
/// and accept. The environment's LOCKSTEP_TLS_CERT, LOCKSTEP_TLS_KEY and LOCKSTEP_TLS_CA are their defaults.
void add_tls_flags(program& to);

/// The options for each real::env of the program.
real::env_options network_options();

}  // namespace lockstep::examples
