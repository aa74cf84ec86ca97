#include "kit/doorkeeper.hpp"

#include <gtest/gtest.h>

namespace lockstep::examples {
namespace {

peer_info peer_at(const std::string& address, const std::string& purpose) {
  peer_info made;
  made.address = address;
  made.purpose = purpose;
  return made;
}

TEST(kit_doorkeeper, many_clients_leave_room_for_nodes) {
  server_options serving;
  doorkeeper door;
  door.watch(serving, 2, [](const peer_info& peer) { return peer.purpose == "client"; });
  EXPECT_FALSE(serving.channel.admit(peer_at("a:1", "client")));
  EXPECT_FALSE(serving.channel.admit(peer_at("a:2", "client")));
  const std::optional<refusal> refused = serving.channel.admit(peer_at("a:3", "client"));
  ASSERT_TRUE(refused);
  EXPECT_EQ(refused->cause, errc::overloaded);
  EXPECT_TRUE(refused->reason.starts_with("this node has 2 clients connected and takes no more"));
  EXPECT_FALSE(serving.channel.admit(peer_at("b:1", "mesh")));

  serving.on_event(server_event(server_event_kind::refused, peer_at("a:3", "client"), errc::overloaded, ""));
  EXPECT_TRUE(serving.channel.admit(peer_at("a:4", "client"))) << "no admitted client has left";
  serving.on_event(server_event(server_event_kind::ended, peer_at("a:1", "client"), {}, ""));
  EXPECT_FALSE(serving.channel.admit(peer_at("a:5", "client")));
}

TEST(kit_doorkeeper, a_refused_client_takes_no_place) {
  server_options serving;
  serving.channel.admit = [](const peer_info& peer) -> std::optional<refusal> {
    if (peer.address == "a:1") return refusal(errc::wrong_node, "no");
    return std::nullopt;
  };
  doorkeeper door;
  door.watch(serving, 1, [](const peer_info& peer) { return peer.purpose == "client"; });
  EXPECT_EQ(serving.channel.admit(peer_at("a:1", "client"))->cause, errc::wrong_node);
  EXPECT_FALSE(serving.channel.admit(peer_at("a:2", "client")));
}

}  // namespace
}  // namespace lockstep::examples
