// The records of a witness are encoded again, by the leader and by the witness. Both verify them first.
#include "raft/node_faults.hpp"

#include <gmock/gmock.h>

namespace lockstep::raft::test::witness_records {
namespace {

TEST(raft_witness, gets_no_record_that_is_damaged_on_the_leader) {
  std::string warnings;
  node_options options = with_segments_of(8192);
  options.scrub_pause = 0s;
  options.log.hot_tail_bytes = 0;
  options.log.chunk_bytes = 4096;
  options.on_damage = [&](const std::string& text) { warnings += text; };
  group of(32, options, 4);
  of.founders = 3;
  of.witness = 4;
  of.command_bytes = 100;
  const std::size_t leader = of.leader();
  ASSERT_TRUE(of.goes_on(1));
  of.run_on(leader, [](sim::env&, node_type& node) -> awaitable<void> {
    change_list add;
    add.changes.push_back({change_type::add_witness, 4, "n4:7000"});
    change_error why{};
    (void)co_await node.change_members(add, 5s, why);
  });
  ASSERT_TRUE(of.goes_on(20));
  of.world.nodes()[3]->crash();
  ASSERT_TRUE(of.goes_on(200));
  damage(*of.world.nodes()[leader], 100);
  of.start(3);
  of.world.run_for(3s);
  EXPECT_THAT(warnings, testing::HasSubstr("record 100 is damaged"));
}

TEST(raft_witness, notices_a_bit_that_has_flipped_on_the_way) {
  const bytes_view payload = as_bytes("members");
  std::vector<std::byte> bytes(log_format::record_bytes(payload.size()));
  message in;
  in.at = {1, 7, 1234};
  (void)log_codec::encode_record(bytes.data(), in.at, 1, config_record, {&payload, 1});
  const record_batch whole(bytes, 8, 8, nullptr);
  in.records = raft::detail::strip_commands(whole);
  EXPECT_TRUE(raft::detail::has_intact_records(in));
  in.records = whole;
  EXPECT_TRUE(raft::detail::has_intact_records(in));
  bytes[log_format::record_header_bytes] ^= std::byte{1};
  EXPECT_FALSE(raft::detail::has_intact_records(in));
}

}  // namespace
}  // namespace lockstep::raft::test::witness_records
