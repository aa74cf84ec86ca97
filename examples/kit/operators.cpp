#include "kit/operators.hpp"

#include <spdlog/spdlog.h>

namespace lockstep::examples {

void add_operators(CLI::App& to, replicated::operator_rule& rule, const std::string& operations) {
  add_option(to, "--operators", rule.names, "Certificates that may " + operations)
      ->delimiter(',')
      ->type_name("NAME,...");
  rule.on_event = [](const member_event& it) {
    spdlog::log(it.is_trouble ? spdlog::level::warn : spdlog::level::info, "{}", escape(it.text));
  };
}

}  // namespace lockstep::examples
