// --operators: the certificates that may operate a group. See docs/tls.md.
#pragma once

#include <lockstep/service/operator_rule.hpp>

#include "kit/cli.hpp"

namespace lockstep::examples {

/// Also makes the rule log its events. `rule` must live as long as the program.
void add_operators(CLI::App& to, replicated::operator_rule& rule,
                   const std::string& operations = "change members, transfer, or take backups");

}  // namespace lockstep::examples
