#include "kit/kv/kv_codec.hpp"

#include <lockstep/log/options.hpp>
#include <lockstep/service/session_command.hpp>

#include <gtest/gtest.h>

#include <string>

namespace lockstep::raft_replication {
namespace {

TEST(raft_replication_limits, the_longest_command_fits_into_a_record) {
  const std::string key(raft::kv::max_key_bytes, 'k');
  const std::string value(raft::kv::max_value_bytes, 'v');
  raft::kv::command longest;
  longest.op = raft::kv::operation::cas;
  longest.key = key;
  longest.value = value;
  longest.expected = value;
  ASSERT_TRUE(longest.sound());
  byte_buffer bytes;
  encode(bytes, longest);
  EXPECT_EQ(bytes.size(), raft::kv::max_command_bytes);
  replicated::session_command sent;
  sent.session = 1;
  sent.sequence = 1;
  sent.payload = bytes.view();
  byte_buffer request;
  replicated::encode_session_request(request, sent);
  EXPECT_LE(sizeof(std::uint64_t) + request.size(), log_options().max_payload_bytes) << "behind the entry's time";
}

}  // namespace
}  // namespace lockstep::raft_replication
