#include "chat/doorkeeper.hpp"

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

peer_info from(const std::string& address, const std::string& purpose) {
  peer_info made;
  made.address = address;
  made.purpose = purpose;
  return made;
}

TEST(chat_doorkeeper, many_clients_leave_room_for_nodes) {
  server_options serving;
  doorkeeper door(2);
  door.watch(serving);
  EXPECT_FALSE(serving.channel.admit(from("a:1", client_purpose)));
  EXPECT_FALSE(serving.channel.admit(from("a:2", client_purpose)));
  const std::optional<refusal> refused = serving.channel.admit(from("a:3", client_purpose));
  ASSERT_TRUE(refused);
  EXPECT_EQ(refused->cause, errc::overloaded);
  EXPECT_EQ(refused->reason, "this node has 2 clients and takes no more");
  EXPECT_FALSE(serving.channel.admit(from("b:1", "mesh")));

  serving.on_event(server_event(server_event_kind::refused, from("a:3", client_purpose), errc::overloaded, ""));
  EXPECT_TRUE(serving.channel.admit(from("a:4", client_purpose))) << "nobody has gone";
  serving.on_event(server_event(server_event_kind::ended, from("a:1", client_purpose), {}, ""));
  EXPECT_FALSE(serving.channel.admit(from("a:5", client_purpose)));
}

TEST(chat_doorkeeper, a_refused_client_takes_no_place) {
  server_options serving;
  serving.channel.admit = [](const peer_info& peer) -> std::optional<refusal> {
    if (peer.address == "a:1") return refusal(errc::wrong_node, "no");
    return std::nullopt;
  };
  doorkeeper door(1);
  door.watch(serving);
  EXPECT_EQ(serving.channel.admit(from("a:1", client_purpose))->cause, errc::wrong_node);
  EXPECT_EQ(door.clients(), 0u);
}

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
