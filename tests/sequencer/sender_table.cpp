#include "lockstep/sequencer/sender_table.hpp"

#include <gtest/gtest.h>

#include <deque>
#include <map>
#include <random>
#include <utility>

namespace lockstep::sequencer {
namespace {

using what = sender_table::what;

class table : public sender_table {
 public:
  explicit table(const sender_limits& limits = {}) : sender_table(limits) {}
  void say(sender_id sender, std::uint64_t n, std::uint64_t time_ns = 0) { deliver({sender, n, time_ns, {}}, ++last_); }
  [[nodiscard]] what is(sender_id sender, std::uint64_t n, std::uint64_t since_ns = 0) const {
    return check(sender, n, since_ns).is;
  }

 private:
  index_t last_ = 0;
};

TEST(sequencer_senders, a_sender_begins_with_its_first_message_and_goes_on_with_the_next) {
  table of;
  EXPECT_EQ(of.is(7, 2), what::unknown);
  EXPECT_EQ(of.is(7, 1), what::next);
  of.say(7, 1);
  EXPECT_EQ(of.is(7, 2), what::next);
  EXPECT_EQ(of.is(7, 3), what::out_of_turn);
}

TEST(sequencer_senders, the_numbers_of_a_window_are_remembered) {
  sender_limits three;
  three.window = 3;
  table of(three);
  for (std::uint64_t n = 1; n <= 5; ++n) of.say(7, n), of.say(8, n);
  EXPECT_EQ(of.is(7, 2), what::forgotten);
  for (std::uint64_t n = 3; n <= 5; ++n) {
    EXPECT_EQ(of.is(7, n), what::ordered);
    EXPECT_EQ(of.check(7, n, 0).index, 2 * n - 1);
  }
}

TEST(sequencer_senders, a_message_is_lost_if_a_later_table_lacks_it_or_gives_it_another_number) {
  table own;
  own.say(7, 1);
  table other = own;
  own.say(8, 1);
  other.say(7, 2);
  EXPECT_EQ(other.find_lost(own), 2U);
  other.say(8, 1);
  EXPECT_EQ(other.find_lost(own), 2U);
}

TEST(sequencer_senders, a_table_that_forgets_senders_and_numbers_has_lost_no_message_of_its_past) {
  std::mt19937_64 random(1);
  table now({.expiry_ns = 20, .max_senders = 4, .window = 2});
  std::deque<table> past;
  std::map<sender_id, std::uint64_t> last;
  while (past.size() < 300) {
    const sender_id sender = 1 + random() % 6;
    if (now.is(sender, last[sender] + 1) != what::next) last[sender] = 0;
    now.say(sender, ++last[sender], now.time_ns() + random() % 10);
    past.push_back(now);
    for (const table& each : past) ASSERT_EQ(now.find_lost(each), 0U);
  }
}

TEST(sequencer_senders, a_numbered_message_is_pending_until_it_is_delivered) {
  table of;
  of.say(7, 1);
  of.number(7, 2);
  of.number(7, 3);
  of.number(8, 1);
  EXPECT_EQ(of.is(7, 1), what::ordered);
  EXPECT_EQ(of.is(7, 2), what::pending);
  EXPECT_EQ(of.is(7, 3), what::pending);
  EXPECT_EQ(of.is(7, 4), what::next);
  EXPECT_EQ(of.is(8, 2), what::next);
  of.say(7, 2);
  EXPECT_EQ(of.is(7, 2), what::ordered);
  EXPECT_EQ(of.is(7, 3), what::pending);
  of.forget_pending();
  EXPECT_EQ(of.is(7, 3), what::next);
  EXPECT_EQ(of.is(8, 1), what::next);
}

TEST(sequencer_senders, an_expired_sender_is_forgotten_and_not_ordered_twice) {
  sender_limits short_lived;
  short_lived.expiry_ns = 10;
  table of(short_lived);
  of.say(7, 1, 100);
  of.say(8, 1, 110);
  EXPECT_EQ(of.is(7, 2, 100), what::next);
  of.say(8, 2, 111);
  EXPECT_EQ(of.is(7, 2, 100), what::unknown);
  EXPECT_EQ(of.is(7, 1, 99), what::unknown) << "it may have been ordered and forgotten";
  EXPECT_EQ(of.is(7, 1, 100), what::next) << "no forgotten sender has been active since this one began";
  EXPECT_EQ(of.size(), 1u);
}

TEST(sequencer_senders, a_sender_that_begins_before_log_time_jumps_is_not_mistaken_for_a_forgotten_one) {
  sender_limits short_lived;
  short_lived.expiry_ns = 10;
  table of(short_lived);
  of.say(7, 1, 100);
  const std::uint64_t since = of.time_ns();  // 8 begins, in the evening
  of.say(9, 1, 100'000);                     // and 9 is the first to speak in the morning
  EXPECT_EQ(of.is(7, 2, 0), what::unknown) << "7 is forgotten";
  EXPECT_EQ(of.is(8, 1, since), what::next);
  byte_buffer kept;
  of.encode(kept);
  field_reader from(kept.view());
  const auto read = sender_table::decode(from, short_lived);
  ASSERT_TRUE(read);
  EXPECT_EQ(read->check(8, 1, since).is, what::next);
  EXPECT_EQ(read->check(7, 1, since - 1).is, what::unknown);
}

TEST(sequencer_senders,
     time_rises_with_each_message) {  // so that later messages can be distinguished from earlier ones
  table of;
  of.say(7, 1, 100);
  of.say(7, 2, 50);
  EXPECT_EQ(of.time_ns(), 101u);
}

TEST(sequencer_senders, a_full_table_evicts_the_least_recently_active_sender) {
  sender_limits two;
  two.max_senders = 2;
  table of(two);
  of.say(7, 1);
  of.say(8, 1);
  of.say(7, 2);
  const std::uint64_t since = of.time_ns();
  EXPECT_EQ(of.is(9, 1), what::next) << "a full table refuses no sender";
  of.say(9, 1);
  EXPECT_EQ(of.size(), 2u);
  EXPECT_EQ(of.is(7, 3), what::next);
  EXPECT_EQ(of.is(8, 1), what::unknown) << "it was ordered";
  EXPECT_EQ(of.is(8, 2), what::unknown);
  EXPECT_EQ(of.is(10, 1, since), what::next);
}

TEST(sequencer_senders, pending_messages_do_not_change_the_replicated_state) {
  sender_limits short_lived;
  short_lived.expiry_ns = 10;
  table leader(short_lived);
  table follower(short_lived);
  const auto both = [&](sender_id sender, std::uint64_t n, std::uint64_t time_ns) {
    leader.say(sender, n, time_ns);
    follower.say(sender, n, time_ns);
  };
  both(7, 1, 100);
  both(9, 1, 100);
  leader.number(7, 2);
  both(8, 1, 120);  // 7 expires while its next message is in flight
  EXPECT_TRUE(leader == follower);
  EXPECT_EQ(follower.size(), 1u);
  EXPECT_EQ(leader.is(7, 1), what::forgotten);
  EXPECT_EQ(leader.is(7, 2), what::pending);
  both(7, 2, 121);
  EXPECT_TRUE(leader == follower);
  EXPECT_EQ(follower.is(7, 3), what::next);
  EXPECT_EQ(follower.is(7, 1), what::forgotten);
  both(8, 2, 122);
  const table copied = leader;
  EXPECT_TRUE(copied == follower);
  leader.say(8, 3, 123);
  EXPECT_FALSE(leader == follower);
  EXPECT_TRUE(copied == follower);
}

TEST(sequencer_senders, whatever_is_pending_at_a_leader_all_nodes_forget_the_same) {
  sender_limits few;
  few.max_senders = 3;
  few.expiry_ns = 20;
  table leader(few);
  table follower(few);
  std::mt19937_64 random(1);
  std::map<sender_id, std::uint64_t> last;
  std::deque<std::pair<sender_id, std::uint64_t>> pending;
  for (std::uint64_t step = 0; step != 10'000; ++step) {
    if (pending.empty() || random() % 2 == 0) {
      const sender_id sender = 1 + random() % 6;
      leader.number(sender, ++last[sender]);
      pending.emplace_back(sender, last[sender]);
      continue;
    }
    const auto [sender, n] = pending.front();
    pending.pop_front();
    leader.say(sender, n, step);
    follower.say(sender, n, step);
    ASSERT_TRUE(leader == follower) << "step " << step;
    ASSERT_LE(follower.size(), 3u);
  }
}

}  // namespace
}  // namespace lockstep::sequencer
