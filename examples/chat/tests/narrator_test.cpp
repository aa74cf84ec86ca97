#include "chat/narrator.hpp"

#include "chat/protocol.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <spdlog/sinks/ostream_sink.h>

#include <memory>
#include <sstream>
#include <string>

namespace lockstep::chat {
namespace {

using testing::HasSubstr;
using testing::Not;

TEST(chat_narrator, text_from_a_peer_is_escaped) {
  std::ostringstream shown;
  loggers log(77);
  for (const auto& each : {log.node, log.membership}) {
    each->sinks() = {std::make_shared<spdlog::sinks::ostream_sink_mt>(shown)};
    each->set_level(spdlog::level::debug);
  }
  asio::io_context io;
  narrator told(io.get_executor(), log);
  for (const auto what : {mesh_event::what::connected, mesh_event::what::lost, mesh_event::what::unreachable}) {
    mesh_event event;
    event.is = what;
    event.text = "it says \x1b[2J";
    told.hear_of_connection(event);
  }
  membership::message answer;
  answer.type = membership::message_type::join_ack;
  answer.to = address("\x1b[2J", 1);
  told.sent(answer);
  EXPECT_THAT(shown.str(), HasSubstr("it says \\x1b[2J"));
  EXPECT_THAT(shown.str(), HasSubstr("Sent JOIN_ACK to "));
  EXPECT_THAT(shown.str(), Not(HasSubstr("\x1b")));
}

}  // namespace
}  // namespace lockstep::chat
