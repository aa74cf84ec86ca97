// Groups that share a slow connection or a busy thread.
#include "host/hosts.hpp"

#include <gtest/gtest.h>

namespace lockstep::test {
namespace {

/// Machine 1 leads the groups 0, 3 and so on. The sockets take many megabytes, as the kernel's do.
class strained_hosts : public hosts {
 public:
  explicit strained_hosts(raft::group_number groups = 4) : hosts(3, groups), count_(groups) {
    world.net().options.buffer_bytes = 32 << 20;
    start_all();
    world.run_for(6s);
    first_terms_ = terms();
  }

  void set_links(std::uint64_t mbit, duration round_trip) {
    for (const auto& from : machines) {
      for (const auto& to : machines) {
        world.net().limit_bandwidth(*from.second.node, *to.second.node, mbit * 125'000);
        world.net().delay(*from.second.node, *to.second.node, round_trip / 2);
      }
    }
  }
  void begin_writes(raft::group_number group, int count, std::size_t bytes) {
    for (pending_ += count; count != 0; --count) {
      asio::co_spawn(machines[group % 3 + 1].env->get_executor(), write(group, bytes),
                     [this](const std::exception_ptr&) { --pending_; });
    }
  }
  [[nodiscard]] bool is_writing() const { return pending_ != 0; }
  double seconds_to_end_writes() {
    return seconds_of([&] { EXPECT_TRUE(world.run_until([&] { return !is_writing(); }, 60s)); });
  }
  double seconds_to_commit(raft::group_number group, std::size_t bytes) {
    return seconds_of([&] { on(group % 3 + 1, write(group, bytes)); });
  }
  double seconds_of(const std::function<void()>& what) {
    const duration began = world.elapsed();
    what();
    return std::chrono::duration<double>(world.elapsed() - began).count();
  }
  void visit(node_id id, raft::group_number group, const std::function<void(host::node_type&, tape&)>& use) {
    const work call = [&use](host::node_type& node, tape& state) -> awaitable<void> { co_return use(node, state); };
    EXPECT_FALSE(on(id, (*this)[id].with(group, call)));
  }
  std::uint64_t elections() {
    world.run_for(3s);
    return terms() - first_terms_;
  }

 private:
  awaitable<void> write(raft::group_number group, std::size_t bytes) {
    const std::string command(bytes, 'x');
    const raft::outcome done = co_await (*this)[group % 3 + 1].propose(group, as_bytes(command), 50s);
    EXPECT_TRUE(done.ok()) << "group " << group << ": " << done.error.message();
  }
  std::uint64_t terms() {
    std::uint64_t sum = 0;
    for (raft::group_number group = 0; group < count_; ++group) {
      visit(2, group, [&](host::node_type& node, tape&) { sum += node.core().term(); });
    }
    return sum;
  }

  const raft::group_number count_;
  std::uint64_t first_terms_ = 0;
  int pending_ = 0;
};

TEST(host_links, other_groups_commit_beside_a_large_record) {
  strained_hosts c;
  c.set_links(4, 20ms);
  c.begin_writes(0, 1, 2 << 20);
  c.world.run_for(1s);
  EXPECT_LT(c.seconds_to_commit(1, 10), 0.3);
  EXPECT_LT(c.seconds_to_commit(3, 64 << 10), 0.6);
  EXPECT_LT(c.seconds_to_end_writes(), 3.2);
  EXPECT_EQ(c.elections(), 0U);
}

TEST(host_links, bursts_in_both_directions_fill_a_slow_and_long_link) {
  strained_hosts c(6);
  c.set_links(1, 300ms);
  for (const raft::group_number group : {0U, 1U, 3U, 4U}) c.begin_writes(group, 4, 125'000);
  EXPECT_LT(c.seconds_to_end_writes(), 8 * 1.5);
  EXPECT_LT(c.world.net().bytes_sent(*c.machines[1].node, *c.machines[2].node), 1'100'000U);
  EXPECT_EQ(c.elections(), 0U);
}

TEST(host_links, a_link_that_loses_its_rate_deposes_no_leader) {
  strained_hosts c;
  (void)c.seconds_to_commit(0, 1 << 20);
  c.set_links(2, 20ms);
  for (const raft::group_number group : {1U, 3U}) (void)c.seconds_to_commit(group, 10);
  c.begin_writes(0, 1, 1 << 20);
  c.world.run_for(50ms);
  for (const raft::group_number group : {1U, 3U}) c.begin_writes(group, 1, 10);
  EXPECT_LT(c.seconds_to_end_writes(), 5);
  EXPECT_EQ(c.elections(), 0U);
}

TEST(host_links, windows_follow_a_long_and_fast_link) {
  strained_hosts c(1);
  c.set_links(1000, 300ms);
  c.begin_writes(0, 60, 256 << 10);
  EXPECT_LT(c.seconds_to_end_writes(), 10 * 0.3);
}

TEST(host_links, a_busy_connection_does_not_hide_that_a_leader_has_stepped_down) {
  strained_hosts c;
  c.set_links(2, 20ms);
  c.begin_writes(0, 1, 2 << 20);
  c.world.run_for(1s);
  (void)c.seconds_to_commit(3, 10);
  c.visit(1, 3, [](hosts::host::node_type& node, tape&) {
    using core_type = std::remove_cvref_t<decltype(node.core())>;
    (void)const_cast<core_type&>(node.core()).resign("as leader it could not write");
  });
  EXPECT_LT(c.seconds_of([&] { c.commit(3, "next"); }), 3);
  EXPECT_TRUE(c.is_writing());
}

void apply_slowly(raft::group_number groups, int commands, duration each) {
  strained_hosts c(groups + 1);
  for (raft::group_number group = 0; group < groups; ++group) {
    for (node_id id = 1; id <= 3; ++id) {
      c.visit(id, group, [each](auto&, tape& state) { state.on_apply = [each] { sim::compute(each); }; });
    }
  }
  for (raft::group_number group = 0; group < groups; ++group) c.begin_writes(group, commands, 10);
  for (int i = 0; i < 3; ++i) (void)c.seconds_to_commit(groups, 10);
  EXPECT_LT(c.seconds_to_end_writes(), 1.2 * std::chrono::duration<double>(groups * each * commands).count());
  EXPECT_EQ(c.elections(), 0U);
}

TEST(host_links, many_slow_state_machines_depose_no_leader) { apply_slowly(15, 10, 50ms); }
TEST(host_links, one_very_slow_state_machine_deposes_no_leader) { apply_slowly(1, 16, 700ms); }

}  // namespace
}  // namespace lockstep::test
