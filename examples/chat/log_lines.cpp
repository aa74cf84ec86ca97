#include "chat/log_lines.hpp"

#include "kit/logging.hpp"

#include <spdlog/pattern_formatter.h>

#include <array>
#include <string>
#include <string_view>

namespace lockstep::chat {
namespace {

class level_name final : public spdlog::custom_flag_formatter {
 public:
  void format(const spdlog::details::log_msg& of, const std::tm& /*time*/, spdlog::memory_buf_t& to) override {
    constexpr std::array<std::string_view, 7> names{"TRACE", "DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL", "OFF"};
    const std::string_view name = names[static_cast<std::size_t>(of.level)];
    to.append(name.data(), name.data() + name.size());
  }
  [[nodiscard]] std::unique_ptr<custom_flag_formatter> clone() const override { return std::make_unique<level_name>(); }
};

}  // namespace

void use_chat_log_format() {
  auto formatter = std::make_unique<spdlog::pattern_formatter>();
  formatter->add_flag<level_name>('*').set_pattern("%Y-%m-%d %H:%M:%S - %n - %^%*%$ - %v");
  spdlog::set_formatter(std::move(formatter));
}

loggers::loggers(node_id of) {
  const std::string number = "." + std::to_string(of);
  failure = examples::component_logger("failure" + number);
  election = examples::component_logger("election" + number);
  node = examples::component_logger("node" + number);
  membership = examples::component_logger("membership" + number);
  ordering = examples::component_logger("ordering" + number);
  storage = examples::component_logger("storage" + number);
}

}  // namespace lockstep::chat
