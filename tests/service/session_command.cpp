// The encoding of session requests and responses.
#include "lockstep/service/sessions.hpp"

#include "sessions_fixture.hpp"

namespace lockstep::raft::sessions_test {
namespace {

// --- bytes

std::vector<session_request> one_of_each() {
  return {open_session{{1, 2, 3, 4}}, session_command{7, 9, 8, as_bytes("payload")}, session_command{1, 1, 0, {}},
          keep_session_alive{7, ~std::uint64_t{0}}, close_session{~std::uint64_t{0}}};
}

TEST(raft_session_request, is_decoded_as_it_was_encoded) {
  for (const session_request& each : one_of_each()) {
    const byte_buffer bytes = encoded(each);
    const auto found = decode_session_request(bytes.view());
    ASSERT_TRUE(found);
    ASSERT_EQ(found->index(), each.index());
    EXPECT_TRUE(equal(encoded(*found).view(), bytes.view()));
  }
  const byte_buffer bytes = encoded(session_command{7, 9, 8, as_bytes("payload")});
  const auto found = decode_session_request(bytes.view());
  ASSERT_TRUE(found && std::holds_alternative<session_command>(*found));
  const auto& command = std::get<session_command>(*found);
  EXPECT_EQ(command.session, 7u);
  EXPECT_EQ(command.sequence, 9u);
  EXPECT_EQ(command.acknowledged, 8u);
  EXPECT_EQ(as_text(command.payload), "payload");
}

TEST(raft_session_request, is_rejected_when_truncated) {
  for (const session_request& each : one_of_each()) {
    const byte_buffer bytes = encoded(each);
    const auto* const command = std::get_if<session_command>(&each);
    const std::size_t needed = bytes.size() - (command ? command->payload.size() : 0);  // a payload ends anywhere
    for (std::size_t size = 0; size < needed; ++size) {
      EXPECT_FALSE(decode_session_request(bytes.view().first(size))) << each.index() << " of " << size;
    }
  }
}

TEST(raft_session_request, trailing_bytes_are_rejected_except_as_a_payload) {
  for (const session_request& each : one_of_each()) {
    byte_buffer bytes = encoded(each);
    bytes.append(as_bytes("x"));
    EXPECT_EQ(decode_session_request(bytes.view()).has_value(), std::holds_alternative<session_command>(each));
  }
}

TEST(raft_session_request, invalid_values_are_rejected) {
  const auto with = [](session_request request, std::size_t at, std::uint8_t value) {
    byte_buffer bytes = encoded(request);
    bytes.data()[at] = std::byte{value};
    return decode_session_request(bytes.view());
  };
  const session_command command{1, 2, 1, {}};
  ASSERT_TRUE(with(command, 0, 2));
  EXPECT_FALSE(with(command, 0, 0));
  EXPECT_FALSE(with(command, 0, 5));
  EXPECT_FALSE(with(command, 1, 0)) << "no session";
  EXPECT_FALSE(with(command, 9, 1)) << "acknowledges itself";
  EXPECT_FALSE(with(command, 17, 2)) << "acknowledges itself";
  EXPECT_FALSE(with(keep_session_alive{1, 0}, 1, 0)) << "no session";
  EXPECT_FALSE(with(close_session{1}, 1, 0)) << "no session";
  EXPECT_FALSE(with(open_session{{1, 1, 1, 1}}, 9, 0)) << "room for no session";
  EXPECT_FALSE(with(open_session{{1, 1, 1, 1}}, 13, 0)) << "a window for no command";
}

TEST(raft_session_request, random_bytes_are_rejected_or_round_trip) {
  std::mt19937_64 random(1);
  std::size_t decoded = 0;
  for (int round = 0; round < 20'000; ++round) {
    byte_buffer bytes;
    bytes.resize(random() % 40);
    for (std::size_t i = 0; i < bytes.size(); ++i) bytes.data()[i] = static_cast<std::byte>(random());
    if (!bytes.empty() && round % 2 == 0) bytes.data()[0] = static_cast<std::byte>(1 + random() % 4);
    const auto found = decode_session_request(bytes.view());
    if (!found) continue;
    ++decoded;
    ASSERT_TRUE(equal(encoded(*found).view(), bytes.view()));
  }
  EXPECT_GT(decoded, 100u);
}

TEST(raft_session_response, is_a_known_status_and_has_a_body_only_when_done) {
  const auto decoded = [](std::string_view bytes) { return decode_session_response(as_bytes(bytes)).has_value(); };
  EXPECT_FALSE(decoded(""));
  EXPECT_TRUE(decoded(std::string_view("\0", 1)));
  EXPECT_TRUE(decoded(std::string_view("\0body", 5)));
  EXPECT_TRUE(decoded("\4"));
  EXPECT_FALSE(decoded("\4body"));
  EXPECT_FALSE(decoded("\5"));
}

TEST(raft_session_response, names_the_opened_session) {
  byte_buffer body;
  field_writer(body).number(std::uint64_t{17});
  EXPECT_EQ(decode_opened_session({session_status::done, body.view()}), session_id{17});
  EXPECT_FALSE(decode_opened_session({session_status::malformed, {}}));
  EXPECT_FALSE(decode_opened_session({session_status::done, body.view().first(7)}));
}

}  // namespace
}  // namespace lockstep::raft::sessions_test
