#include "chat/log_lines.hpp"

#include "kit/logging.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace lockstep::chat {
namespace {

TEST(chat_log_lines, a_line_is_as_in_the_demo_guide) {
  examples::init_logging("chat_test", spdlog::level::debug);
  const loggers log(2);
  use_chat_log_format();
  testing::internal::CaptureStderr();
  log.failure->warn("Leader timeout!");
  log.node->info("Became LEADER for term {}", 2);
  loggers(3).failure->debug("Sent heartbeat to 2 peers");
  log.failure->trace("not shown");
  const std::string lines = testing::internal::GetCapturedStderr();
  examples::init_logging("chat_test", spdlog::level::info);  // restores the default format
  const std::string time = "[0-9]{4}-[0-9]{2}-[0-9]{2} [0-9]{2}:[0-9]{2}:[0-9]{2}";
  EXPECT_THAT(lines, testing::MatchesRegex(time + " - failure.2 - WARNING - Leader timeout!\n" + time +
                                           " - node.2 - INFO - Became LEADER for term 2\n" + time +
                                           " - failure.3 - DEBUG - Sent heartbeat to 2 peers\n"));
}

}  // namespace
}  // namespace lockstep::chat
