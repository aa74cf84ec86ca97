// A source whose own log is damaged, and the scrubber at either end of a connection.
#include "lockstep/log/scrubber.hpp"

#include "world.hpp"

#include <gmock/gmock.h>

namespace lockstep::test {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::HasSubstr;

class catchup_repair : public testing::Test {
 protected:
  static constexpr std::size_t payload_bytes = 500;
  static constexpr std::array<std::size_t, 3> index_chain_and_payload{8, 24, 100};

  // Returns a source with 100 records, of which none is in memory.
  std::unique_ptr<leader> filled(faulty_disk& disk, const source_options& options = {}) {
    {
      leader first(in, disk, cold_log());
      for (int i = 0; i < 99; ++i) first.at.append_one(1, std::string(payload_bytes, 'x'));
      first.at.append(1);
      first.at.close();
    }
    return std::make_unique<leader>(in, disk, cold_log(), options);
  }
  static void damage(faulty_disk& disk, index_t index, std::size_t byte) {
    disk.flip_bit("/log/00000000000000000001.seg",
                  log_format::segment_header_bytes + (index - 1) * log_format::record_bytes(payload_bytes) + byte);
  }
  // Connects again after each error, as a link does.
  bool catches_up(leader& source, replica& follower) {
    for (int attempt = 0; attempt < 3; ++attempt) {
      if (catch_up(in, source, follower)) return true;
    }
    return false;
  }

  world in;
};

TEST_F(catchup_repair, a_snapshot_stands_in_for_a_damaged_record) {
  for (const std::size_t byte : index_chain_and_payload) {
    faulty_disk here, there;
    const auto source = filled(here);
    source->snapshots.upto = source->at.at(50);
    replica follower(in, there);
    damage(here, 11, byte);
    EXPECT_TRUE(catches_up(*source, follower)) << byte;
    EXPECT_EQ(follower.log().base().index, 50U);
    source->at.close();
    follower.at.close();
  }
}

TEST_F(catchup_repair, without_a_later_snapshot_the_source_names_its_damaged_record) {
  faulty_disk here, there;
  const auto source = filled(here);
  source->snapshots.upto = source->at.at(5);
  replica follower(in, there);
  damage(here, 11, 100);
  EXPECT_FALSE(catch_up(in, *source, follower));
  connection again(in, *source, follower);
  ASSERT_TRUE(again.ends());
  EXPECT_EQ(again.serving.error(), errc::corrupt);
  EXPECT_EQ(again.following.error(), errc::remote_failure);
  EXPECT_EQ(follower.log().last().index, 10U);
  source->at.close();
  follower.at.close();
}

TEST_F(catchup_repair, a_damaged_chain_at_the_source_costs_the_follower_no_record) {
  faulty_disk here, there;
  const auto source = filled(here);
  replica follower(in, there, repairing());
  for (int i = 0; i < 11; ++i) follower.at.append_one(1, std::string(payload_bytes, 'x'));
  in.run(follower.log().durable(11));
  damage(here, 11, 24);
  EXPECT_FALSE(catches_up(*source, follower));
  EXPECT_EQ(follower.log().last().index, 11U);
  EXPECT_TRUE(follower.events.divergences.empty());
  source->at.close();
  follower.at.close();
}

TEST_F(catchup_repair, a_record_that_no_copy_has_is_reported_once_and_until_it_is_compacted) {
  faulty_disk here;
  const auto source = filled(here);
  std::vector<std::string> warnings;
  scrub_options options;
  options.pause = 1s;
  options.on_damage = [&](const std::string& text) { warnings.push_back(text); };
  basic_scrubber<pipe_env> scrubber(source->at.env, source->log(), options);
  task_group running(in.io.get_executor());
  running.spawn(scrubber.run());
  in.run_for(5s);
  EXPECT_THAT(warnings, ElementsAre());
  damage(here, 11, 100);
  in.run_for(10s);
  EXPECT_THAT(warnings, ElementsAre(HasSubstr("record 11 is damaged, and no connected member has it")));
  EXPECT_EQ(scrubber.damaged(), 11U);
  (void)in.run(source->log().compact_prefix(50));
  EXPECT_EQ(scrubber.damaged(), 0U);
  running.cancel();
  in.run(running.join());
  source->at.close();
}

// A follower of an earlier release subscribes with the frame id 0, and ends the connection at an unknown message.
TEST_F(catchup_repair, only_a_follower_that_has_offered_copies_is_asked) {
  struct counted final : log_repairs {
    awaitable<bool> repair(index_t) override { co_return false; }
    void add(std::weak_ptr<log_copy>) override { ++copies; }
    int copies = 0;
  } scrubber;
  source_options options;
  options.scrubber = &scrubber;
  faulty_disk here, there;
  const auto source = filled(here, options);
  {
    auto [own, other] = connected_pipes(in);
    test_channel at_source(source->at.env, std::move(own), channel_of(1));
    auto serving = start(in.io, serve(source->source, at_source));
    scripted_peer old(in, source->at.env, std::move(other), 2);
    old.finish_handshake();
    old.send(catchup::message::subscribe, catchup::subscribe_message{source->log().last(), 0, {}, 1 << 20});
    (void)old.receive(catchup::message::accepted);
    old.channel.abort();
    ASSERT_TRUE(in.run_until([&] { return serving.done(); }));
  }
  EXPECT_EQ(scrubber.copies, 0);
  replica follower(in, there);
  EXPECT_TRUE(catch_up(in, *source, follower));
  EXPECT_EQ(scrubber.copies, 1);
  source->at.close();
  follower.at.close();
}

}  // namespace
}  // namespace lockstep::test
