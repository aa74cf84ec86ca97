#include "lockstep/election/codec.hpp"

#include <gtest/gtest.h>

namespace lockstep::election {
namespace {

message every_field(message_type type) {
  message of;
  of.type = type;
  of.from = 1;
  of.to = 2;
  of.epoch = 3;
  of.priority = 4;
  of.round = 5;
  of.leader = 6;
  of.granted = true;
  return of;
}

byte_buffer encoded(const message& of) {
  byte_buffer bytes;
  encode_message(bytes, of);
  return bytes;
}

TEST(election_codec, every_type_round_trips_with_all_its_fields) {
  for (std::uint8_t type = 1; type <= 8; ++type) {
    const message sent = every_field(static_cast<message_type>(type));
    const auto back = decode_message(encoded(sent).view(), 1, 2);
    ASSERT_TRUE(back.has_value());
    EXPECT_EQ(back->type, sent.type);
    EXPECT_EQ(back->from, 1u);
    EXPECT_EQ(back->to, 2u);
    EXPECT_EQ(back->epoch, 3u);
    EXPECT_EQ(back->priority, 4u);
    EXPECT_EQ(back->round, 5u);
    EXPECT_EQ(back->leader, 6u);
    EXPECT_TRUE(back->granted);
  }
}

TEST(election_codec, the_bytes_match_the_documented_layout) {
  const byte_buffer bytes = encoded(every_field(message_type::consent));
  ASSERT_EQ(bytes.size(), 34u);
  EXPECT_EQ(load_le<std::uint8_t>(bytes.data()), 5u);
  EXPECT_EQ(load_le<std::uint8_t>(bytes.data() + 1), 1u);
  for (std::uint64_t field = 0; field < 4; ++field) {
    EXPECT_EQ(load_le<std::uint64_t>(bytes.data() + 2 + 8 * field), 3 + field);
  }
}

TEST(election_codec, malformed_messages_are_refused) {
  byte_buffer bytes = encoded(every_field(message_type::probe));
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(decode_message(bytes.view().first(size), 1, 2)) << size;
  }
  const auto with = [&bytes](std::size_t at, std::uint8_t value) {
    byte_buffer changed;
    changed.append(bytes.view());
    store_le(changed.data() + at, value);
    return decode_message(changed.view(), 1, 2).has_value();
  };
  EXPECT_TRUE(with(0, 8));
  EXPECT_FALSE(with(0, 0));
  EXPECT_FALSE(with(0, 9));
  EXPECT_FALSE(with(1, 2));
  EXPECT_FALSE(with(9, 1));  // an epoch of more than 56 bits
  bytes.extend(1);
  EXPECT_FALSE(decode_message(bytes.view(), 1, 2));
}

}  // namespace
}  // namespace lockstep::election
