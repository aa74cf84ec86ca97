#include "lockstep/sequencer/codec.hpp"

#include "log/images.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::sequencer {
namespace {

using lockstep::test::byte_vector;
using lockstep::test::record_run;

/// One message of each type, with another number in each of its fields.
std::vector<message> one_of_each() {
  static const record_run records = record_run({4, 20, 5}).add("one", 4).add("", 5).add("three", 5);
  std::vector<message> all(9);
  for (std::size_t i = 0; i < all.size(); ++i) {
    all[i].type = static_cast<message_type>(i + 1);
    all[i].from = 100 + i;
    all[i].to = 200 + i;
    all[i].epoch = 300 + i;
  }
  const auto of = [&all](message_type type) -> message& { return all[static_cast<std::size_t>(type) - 1]; };
  of(message_type::takeover_answer).at = {4, 20, 5};
  of(message_type::takeover_answer).accepted = 6;
  of(message_type::records).at = {4, 20, 5};
  of(message_type::records).index = 99;
  of(message_type::records).start = {3, 7, 8};
  of(message_type::records).bound = 9;
  of(message_type::records).wants_ack = true;
  of(message_type::records).records = record_batch(records.bytes, 21, 23, nullptr);
  of(message_type::fetch).at = {4, 20, 5};
  of(message_type::fetch).index = 10;
  of(message_type::ack).index = 11;
  of(message_type::refused).leader = 12;
  of(message_type::submit).sender = 13;
  of(message_type::submit).n = 14;
  of(message_type::submit).since_ns = 15;
  of(message_type::submit).payload = as_bytes("text");
  of(message_type::submitted).index = 16;
  of(message_type::submitted).sender = 17;
  of(message_type::submitted).n = 18;
  of(message_type::submitted).status = submit_status::overloaded;
  return all;
}

byte_vector encoded(const message& of) {
  const encoded_message made(of);
  byte_vector bytes;
  for (const bytes_view part : made.parts()) bytes.insert(bytes.end(), part.begin(), part.end());
  return bytes;
}

void expect_same(const message& a, const message& b) {
  EXPECT_EQ(a.type, b.type);
  EXPECT_EQ(a.from, b.from);
  EXPECT_EQ(a.to, b.to);
  EXPECT_EQ(a.epoch, b.epoch);
  EXPECT_EQ(a.at, b.at);
  EXPECT_EQ(a.index, b.index);
  EXPECT_EQ(a.start, b.start);
  EXPECT_EQ(a.bound, b.bound);
  EXPECT_EQ(a.accepted, b.accepted);
  EXPECT_EQ(a.leader, b.leader);
  EXPECT_EQ(a.wants_ack, b.wants_ack);
  EXPECT_EQ(a.sender, b.sender);
  EXPECT_EQ(a.n, b.n);
  EXPECT_EQ(a.since_ns, b.since_ns);
  EXPECT_EQ(a.status, b.status);
  EXPECT_TRUE(equal(a.payload, b.payload));
  EXPECT_TRUE(equal(a.records.bytes(), b.records.bytes()));
  EXPECT_EQ(a.records.first(), b.records.first());
  EXPECT_EQ(a.records.last(), b.records.last());
}

TEST(sequencer_codec, every_message_round_trips) {
  for (const message& each : one_of_each()) {
    SCOPED_TRACE("type " + std::to_string(static_cast<int>(each.type)));
    const byte_vector bytes = encoded(each);
    const auto found = decode_message(bytes);
    ASSERT_TRUE(found);
    expect_same(*found, each);
  }
}

TEST(sequencer_codec, refuses_truncated_and_overlong_messages) {
  for (const message& each : one_of_each()) {
    SCOPED_TRACE("type " + std::to_string(static_cast<int>(each.type)));
    byte_vector bytes = encoded(each);
    const std::size_t variable = each.payload.size();  // any length is a message
    for (std::size_t size = 0; size + variable < bytes.size(); ++size) {
      const auto found = decode_message(bytes_view(bytes).first(size));
      const bool whole_records = found && found->type == message_type::records && found->records.count() < 3;
      EXPECT_TRUE(!found || whole_records) << size;
    }
    if (each.type == message_type::submit) continue;
    bytes.resize(bytes.size() + 8);
    EXPECT_FALSE(decode_message(bytes));
  }
}

TEST(sequencer_codec, refuses_malformed_messages) {
  const auto refuses = [](std::size_t word, std::uint64_t value, message_type type) {
    byte_vector bytes = encoded(one_of_each()[static_cast<std::size_t>(type) - 1]);
    store_le(bytes.data() + 8 * word, value);
    return !decode_message(bytes);
  };
  EXPECT_TRUE(refuses(0, 0, message_type::takeover));
  EXPECT_TRUE(refuses(0, 10, message_type::takeover));
  EXPECT_TRUE(refuses(0, 9 | 6 << 8, message_type::submitted)) << "unknown status";
  EXPECT_TRUE(refuses(0, 6 | 1 << 16, message_type::ack)) << "an ack wants none";
  EXPECT_TRUE(refuses(0, 3 | 1 << 17, message_type::records));
  EXPECT_TRUE(refuses(1, 0, message_type::ack)) << "from node 0";
  EXPECT_TRUE(refuses(2, 0, message_type::ack)) << "to node 0";
  EXPECT_TRUE(refuses(3, max_epoch + 1, message_type::ack));
  EXPECT_TRUE(refuses(4, 1000, message_type::fetch)) << "a record of a later epoch than its node";
  EXPECT_TRUE(refuses(5, 0, message_type::fetch)) << "a position before the first record that is not the first";
  EXPECT_TRUE(refuses(5, 19, message_type::records)) << "records that do not follow it";
  EXPECT_TRUE(refuses(5, 0, message_type::submit)) << "the first message of a sender is 1";
}

}  // namespace
}  // namespace lockstep::sequencer
