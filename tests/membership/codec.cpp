#include "lockstep/membership/codec.hpp"

#include <gtest/gtest.h>

namespace lockstep::membership {
namespace {

message made(message_type type) {
  message of;
  of.type = type;
  of.cluster = "chat";
  of.from = {1, 77, {"10.0.0.1", 5001}};
  of.life = 5;
  of.joined = true;
  of.why = refusal::duplicate_node;
  of.leader = 2;
  of.epoch = 3;
  of.version = 4;
  of.members = {{1, 77, {"10.0.0.1", 5001}}, {2, 78, {"::1", 5002}}, {9, 79, address::unix_socket("/run/nine")}};
  return of;
}

byte_buffer encoded(const message& of) {
  byte_buffer bytes;
  encode_message(bytes, of);
  return bytes;
}

TEST(membership_codec, every_type_round_trips_with_all_its_fields) {
  for (std::uint8_t type = 1; type <= 6; ++type) {
    const message sent = made(static_cast<message_type>(type));
    const auto back = decode_message(encoded(sent).view());
    ASSERT_TRUE(back.has_value());
    EXPECT_EQ(back->type, sent.type);
    EXPECT_EQ(back->cluster, sent.cluster);
    EXPECT_EQ(back->from, sent.from);
    EXPECT_EQ(back->life, sent.life);
    EXPECT_EQ(back->joined, sent.joined);
    EXPECT_EQ(back->why, sent.why);
    EXPECT_EQ(back->leader, sent.leader);
    EXPECT_EQ(back->epoch, sent.epoch);
    EXPECT_EQ(back->version, sent.version);
    EXPECT_EQ(back->members, sent.members);
  }
}

TEST(membership_codec, malformed_messages_are_refused) {
  message bare = made(message_type::join);
  bare.members.clear();
  const byte_buffer bytes = encoded(bare);
  ASSERT_TRUE(decode_message(bytes.view()));
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(decode_message(bytes.view().first(size))) << size;
  }
  message wrong = made(message_type::members);
  std::swap(wrong.members[0], wrong.members[1]);
  EXPECT_FALSE(decode_message(encoded(wrong).view())) << "members out of order";
  wrong = made(message_type::members);
  wrong.members[0].id = 0;
  EXPECT_FALSE(decode_message(encoded(wrong).view())) << "a member without an id";
  wrong = made(static_cast<message_type>(7));
  EXPECT_FALSE(decode_message(encoded(wrong).view())) << "an unknown type";
  wrong = made(message_type::join);
  wrong.from.where = address();
  EXPECT_FALSE(decode_message(encoded(wrong).view())) << "a sender from nowhere";
}

}  // namespace
}  // namespace lockstep::membership
