#include "lockstep/sequencer/detail/waiting_table.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <random>
#include <vector>

namespace lockstep::sequencer::detail {
namespace {

struct waiter : waiting_place<waiter, int> {
  waiter(sender_id of, std::uint64_t number, int until) {
    sender = of;
    n = number;
    deadline = until;
  }
};

std::size_t count(waiting_table<waiter>& in, sender_id sender, std::uint64_t n) {
  std::size_t found = 0;
  for (const waiter* each = in.some_of(sender, n); each; each = each->next) {
    if (each->sender == sender && each->n == n) ++found;
  }
  return found;
}

TEST(sequencer_waiting_table, finds_each_by_what_it_waits_for_and_all_by_age_and_deadline) {
  std::mt19937 random(5);
  std::deque<waiter> waiters;
  waiting_table<waiter> table;
  std::vector<const waiter*> there;
  for (int i = 0; i != 5000; ++i) {
    waiters.emplace_back(random() % 50, 1 + random() % 20, static_cast<int>(random() % 1000));
    table.add(waiters.back());
    there.push_back(&waiters.back());
    if (random() % 3 == 0) {
      const std::size_t gone = random() % there.size();
      table.remove(const_cast<waiter&>(*there[gone]));
      there.erase(there.begin() + static_cast<std::ptrdiff_t>(gone));
    }
  }
  ASSERT_EQ(table.size(), there.size());
  std::vector<const waiter*> by_age;
  for (const waiter* each = table.oldest(); each; each = each->newer) by_age.push_back(each);
  EXPECT_EQ(by_age, there);
  for (sender_id sender = 0; sender != 50; ++sender) {
    const auto is_it = [sender](const waiter* each) { return each->sender == sender && each->n == 7; };
    EXPECT_EQ(count(table, sender, 7), static_cast<std::size_t>(std::count_if(there.begin(), there.end(), is_it)));
  }
  std::vector<int> deadlines;
  for (waiter* first = table.earliest(); first; first = table.earliest()) {
    deadlines.push_back(first->deadline);
    table.forget_deadline(*first);
  }
  EXPECT_EQ(deadlines.size(), there.size());
  EXPECT_TRUE(std::is_sorted(deadlines.begin(), deadlines.end()));
  for (const waiter* each : there) table.remove(const_cast<waiter&>(*each));
  EXPECT_EQ(table.size(), 0u);
  EXPECT_EQ(table.oldest(), nullptr);
  EXPECT_EQ(count(table, 1, 7), 0u);
}

// An answer visits few waiters, however many there are.
TEST(sequencer_waiting_table, an_answer_searches_no_more_when_more_wait) {
  std::deque<waiter> waiters;
  waiting_table<waiter> table;
  for (sender_id sender = 1; sender <= 1000; ++sender) {
    for (std::uint64_t n = 1; n <= 64; ++n) table.add(waiters.emplace_back(sender * 0x9e3779b97f4a7c15, n, 0));
  }
  std::size_t looked_at = 0;
  for (const waiter& each : waiters) {
    for (const waiter* one = table.some_of(each.sender, each.n); one != &each; one = one->next) ++looked_at;
  }
  EXPECT_LT(looked_at, waiters.size());
}

}  // namespace
}  // namespace lockstep::sequencer::detail
