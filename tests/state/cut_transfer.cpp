// A snapshot whose transfer to a member is interrupted.
#include "state/members.hpp"

namespace lockstep::scenarios::state_group {
namespace {

template <class Way>
using cut_transfer = replicated<Way>;
using ways_with_catch_up = testing::Types<by_shipping, by_sequencer>;
TYPED_TEST_SUITE(cut_transfer, ways_with_catch_up);

TYPED_TEST(cut_transfer, resumes_its_snapshot_although_the_source_takes_newer_ones) {
  this->ballast = 1'500'000;
  this->options.snapshots.snapshot_after_records = 60;
  this->options.snapshots.keep_log_bytes = 1;
  this->options.checks.period = 0s;
  this->start_all();
  this->machine(2).crash();
  this->write_at(1, 130);
  this->set_links(125'000, 0ms);
  this->start(2);
  sim::network& net = this->world.net();
  for (int cuts = 0; cuts < 6; ++cuts) {
    this->world.run_for(3s);
    const bool has_caught_up = !this->at(2)->machine.all.empty();  // nothing is kept for it then
    for (const node_id source : {1U, 3U}) {
      if (!has_caught_up) net.reset(this->machine(source), this->machine(2));
    }
    this->write_at(1, 40);
  }
  EXPECT_GT(this->at(2)->machine.all.size(), 300U);
  this->expect_all_kept();
  EXPECT_LT(net.bytes_sent(this->machine(1), this->machine(2)) + net.bytes_sent(this->machine(3), this->machine(2)),
            this->ballast * 3 / 2);
}

// Restarts a follower that has 2.7 MB of a snapshot of 3 MB. @return the bytes that it is sent afterwards.
template <class Way>
std::uint64_t bytes_after_restart(replicated<Way>& all, const std::function<void()>& before_crash) {
  all.ballast = 3'000'000;
  all.options.snapshots.snapshot_after_records = 60;
  all.options.snapshots.keep_log_bytes = 1;
  all.options.checks.period = 0s;
  all.start_all();
  all.machine(2).crash();
  all.write_at(1, 130);
  all.set_links(1'000'000, 0ms);
  all.start(2);
  const auto sent = [&all] {
    sim::network& net = all.world.net();
    return net.bytes_sent(all.machine(1), all.machine(2)) + net.bytes_sent(all.machine(3), all.machine(2));
  };
  EXPECT_TRUE(all.comes_true([&] { return sent() > 2'600'000; }));
  before_crash();
  all.world.run_for(100ms);
  all.machine(2).crash();
  const std::uint64_t before = sent();
  all.start(2);
  all.expect_all_kept();
  return sent() - before;
}

TYPED_TEST(cut_transfer, resumes_after_a_crash) {
  EXPECT_LT(bytes_after_restart(*this, [] {}), 1'200'000U);
}

TYPED_TEST(cut_transfer, resumes_after_a_stop) {
  const auto stop = [this] { this->at(2)->jobs.spawn(this->at(2)->member->close()); };
  EXPECT_LT(bytes_after_restart(*this, stop), 1'200'000U);
}

TYPED_TEST(cut_transfer, starts_again_at_once_if_its_part_is_damaged) {
  const auto damage = [this] { this->machine(2).storage.flip_bit(this->snapshot + ".arriving", 100'000); };
  EXPECT_LT(bytes_after_restart(*this, damage), 3'300'000U);
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
