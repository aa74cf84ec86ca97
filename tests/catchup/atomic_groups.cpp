// Atomic groups in the simulator: in a mirror, and in examples/small/blocks/ledger.hpp.
#include "../../examples/small/blocks/ledger.hpp"
#include "mirrored_log.hpp"

#include <sstream>
#include <variant>

namespace lockstep::mirrored_group_tests {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

// A group has five records, and a frame at most three.
struct mirrored_groups : test::mirrored_log {
  std::size_t payload_bytes = 600;

  mirrored_groups() : mirrored_log(32 << 10) {
    serving.max_batch_bytes = 2000;
    of_copy.segment_bytes = 12 << 10;
    of_copy.max_unsynced_bytes = 4 << 10;
  }
  // The groups differ only in their last records.
  void append_at_start(sim::env& env, log_type& log) override {
    const std::string text(payload_bytes, '.');
    const bytes_view same = as_bytes(text);
    for (int i = 0; i != 4; ++i)
      log.append_all(1, {same, same, same, same, as_bytes(text + std::to_string(env.random()))});
  }
  void start() {
    machine(1).start([this](sim::env& env) { return write(env); });
    machine(2).start([this](sim::env& env) { return follow(env); });
  }
  // Checks after each step that the copy has only whole groups.
  bool copy_reaches(const std::function<bool(const log_type&)>& goal) {
    bool is_split = false;
    const bool has_ended = comes_true([&] {
      const auto log = copy.lock();
      is_split = log && (log->last().index % 5 != 0 || log->acked().index % 5 != 0);
      return is_split || (log && goal(*log));
    });
    return has_ended && !is_split;
  }
  bool becomes_equal() {
    return copy_reaches(
        [this](const log_type& log) { return original.lock() && original.lock()->last() == log.acked(); });
  }
  void restart(node_id id, std::uint64_t seed) {
    machine(id).lose_power(sim::power_cut::seeded(seed));
    machine(id).start();
  }
  void lose_power_while_copying() {
    start();
    for (std::uint64_t seed = 0; seed != 30; ++seed) {
      ASSERT_TRUE(becomes_equal()) << seed << "\n" << events;
      const index_t had = copy.lock()->last().index;
      restart(1, seed);
      std::uint64_t steps = 0;
      ASSERT_TRUE(copy_reaches([&](const log_type& log) { return log.last().index > had && ++steps > seed; })) << seed;
      restart(seed % 3 == 0 ? 1 : 2, seed);
    }
    EXPECT_TRUE(becomes_equal());
    EXPECT_THAT(events, testing::Not(HasSubstr("malformed")));
  }
};

TEST_F(mirrored_groups, stay_whole_when_either_side_loses_power) { lose_power_while_copying(); }

TEST_F(mirrored_groups, stay_whole_when_each_poll_brings_one_record) {
  options.mode = catchup::mode::pull;
  serving.max_fetch_records = 1;
  lose_power_while_copying();
}

TEST_F(mirrored_groups, stay_whole_in_frames_whose_buffer_the_log_could_take) {
  payload_bytes = 80 << 10;
  serving.max_batch_bytes = 256 << 10;
  of_copy = log_options();
  start();
  EXPECT_TRUE(becomes_equal());
}

TEST_F(mirrored_groups, are_set_aside_whole_if_the_logs_diverge_inside_one) {
  options.on_divergence = repair::save_and_truncate;
  start();
  ASSERT_TRUE(becomes_equal());
  const sim::disk backup = machine(1).storage.process_crash();
  for (int i = 0; i != 2; ++i) {
    machine(1).crash();
    machine(1).storage = backup.process_crash();
    machine(1).start();
    ASSERT_TRUE(becomes_equal()) << events;
  }
  EXPECT_THAT(events, HasSubstr("records 21 to 40 are saved in"));
}

TEST_F(mirrored_groups, end_the_mirror_if_they_exceed_its_limit) {
  of_copy.max_payload_bytes = 3000;
  start();
  world.run_for(20s);
  EXPECT_THAT(machine(2).failure_text(), HasSubstr("the atomic group from record 1"));
}

using ledger_example = test::sim_trio<std::monostate>;

TEST_F(ledger_example, never_keeps_a_debit_without_its_credit) {
  for (std::uint64_t at = 0;; ++at) {
    std::ostringstream out;
    const auto transfer = [&](sim::env& env) { return book_transfer(env, "ann", "bob", out); };
    machine(user).storage = sim::disk();
    machine(user).storage.crash_at(at, 40);  // the size of the debit
    (void)as_user(transfer);
    const bool is_acknowledged = !out.str().empty();
    machine(user).storage = machine(user).storage.process_crash();
    ASSERT_EQ(as_user(transfer), "");
    if (is_acknowledged) {
      EXPECT_EQ(out.str(), "records 1 and 2\nrecords 3 and 4\n");
      break;
    }
    ASSERT_THAT(out.str(), testing::AnyOf("records 1 and 2\n", "records 3 and 4\n"));
  }
}

}  // namespace
}  // namespace lockstep::mirrored_group_tests
