// `chat_node health`: checks whether a node accepts messages.
#pragma once

#include "kit/exit_codes.hpp"
#include "kit/output.hpp"

#include <lockstep/base/address.hpp>
#include <lockstep/env/env.hpp>

namespace lockstep::chat {

/// Prints the node's health. @return ok or negative. @throws exit_error{unreachable} if it does not answer.
examples::exit_code ask_health(const address& of, duration timeout, examples::output_format format);

}  // namespace lockstep::chat
