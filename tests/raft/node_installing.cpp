// Crashes between the change of a node's snapshots and the matching change of its log.
#include "raft/node_group.hpp"
#include "stride.hpp"

namespace lockstep::raft::test {
namespace {

/// A range of disk operations by number, both ends included.
struct operation_range {
  std::uint64_t first = 0;
  std::uint64_t last = 0;
  std::vector<std::string> what;  // describes each operation
};

template <class First, class Last>
std::optional<operation_range> find_range(const std::vector<sim::op>& history, First is_first, Last is_last) {
  const auto first = std::find_if(history.begin(), history.end(), is_first);
  const auto last = std::find_if(first, history.end(), is_last);
  if (last == history.end()) return std::nullopt;
  operation_range found;
  found.first = first->number;
  found.last = last->number;
  for (auto each = first; each != last + 1; ++each) found.what.push_back(each->description());
  return found;
}

bool is_met(const operation_range& in, std::string_view kind, std::string_view path) {
  return std::any_of(in.what.begin(), in.what.end(), [&](const std::string& each) {
    return each.find(kind) != std::string::npos && each.find(path) != std::string::npos;
  });
}

bool is_on(const sim::op& of, sim::op_kind kind, std::string_view suffix) {
  return of.kind == kind && of.path.ends_with(suffix);
}

enum class stop { process, power, power_with_everything, power_with_something };

void stop_node(sim::node& target, stop how, std::uint64_t seed) {
  using enum sim::survives;
  switch (how) {
    case stop::process:
      target.crash();
      target.storage.crash_process();
      break;
    case stop::power: target.lose_power({}); break;
    case stop::power_with_everything: target.lose_power({everything, everything, everything, 0}); break;
    case stop::power_with_something: target.lose_power(sim::power_cut::seeded(seed)); break;
  }
}

/// Makes the disk stop at operation `number`.
void crash_at(sim::node& target, std::uint64_t number) {
  target.storage.on_operation([&target, number](const sim::op& next) {
    if (next.number == number) target.storage.crash();
  });
}

void expect_to_catch_up(group& of, std::size_t which) {
  const std::size_t due = of.acknowledged.size() + 1;
  const sim::node& target = *of.world.nodes()[which];
  const auto has_all = [&] { return of.nodes[which] && of.machines[which]->applied.size() >= due && of.agrees(); };
  ASSERT_TRUE(of.world.run_until([&] { return !target.running() || has_all(); }, 60s));
  ASSERT_TRUE(target.running()) << target.failure_text();
}

/// A group in which one follower was down for so long that it needs a snapshot.
struct group_with_one_away : group {
  std::size_t away = 0;
  sim::node* target = nullptr;

  group_with_one_away() : group(21, with_small_snapshots()) {
    command_bytes = 200;
    EXPECT_TRUE(goes_on(20));
    away = (leader() + 1) % size;
    target = world.nodes()[away].get();
    const index_t last = nodes[away]->log().last().index;
    EXPECT_NE(nodes[away]->snapshot_index(), 0u) << "an older one is to be removed";
    target->crash();
    EXPECT_TRUE(world.run_until([&] { return nodes[leader()]->log().base().index > last; }, 60s));
  }
};

/// Finds the operations from the arrival of the snapshot's last byte to the removal of the older snapshots.
std::optional<operation_range> find_installation(const sim::disk& of) {
  bool removed = false;
  return find_range(
      of.history(), [](const sim::op& each) { return is_on(each, sim::op_kind::datasync, ".part"); },
      [&removed](const sim::op& each) {
        removed = removed || is_on(each, sim::op_kind::remove, ".snap");
        return removed && is_on(each, sim::op_kind::sync_directory, "/snapshots");
      });
}

operation_range range_of_installation() {
  group_with_one_away of;
  of.target->storage.keep_history(true);
  of.target->start();
  std::optional<operation_range> found;
  EXPECT_TRUE(of.world.run_until([&] { return (found = find_installation(of.target->storage)).has_value(); }, 60s));
  return found.value_or(operation_range());
}

TEST(raft_node_installing, recovers_from_a_crash_at_any_step_of_an_installation) {
  const operation_range steps = range_of_installation();
  ASSERT_TRUE(is_met(steps, "datasync", ".part"));
  ASSERT_TRUE(is_met(steps, "rename", ".snap"));
  ASSERT_TRUE(is_met(steps, "sync_directory", "/snapshots"));
  ASSERT_TRUE(is_met(steps, "rename", "/log/reset")) << "the log is reset";
  ASSERT_TRUE(is_met(steps, "remove", ".seg"));
  ASSERT_TRUE(is_met(steps, "remove", "/log/reset"));
  ASSERT_TRUE(is_met(steps, "remove", ".snap"));
  std::uint64_t met = 0;
  for (std::uint64_t step = steps.first; step <= steps.last + 1; step += lockstep::test::stride) {
    for (const stop how : {stop::process, stop::power, stop::power_with_everything, stop::power_with_something}) {
      SCOPED_TRACE("operation " + std::to_string(step) + ", stop " + std::to_string(static_cast<int>(how)));
      group_with_one_away of;
      crash_at(*of.target, step);
      of.target->start();
      ASSERT_TRUE(of.world.run_until([&] { return of.target->storage.crashed(); }, 60s));
      of.target->storage.on_operation(nullptr);
      stop_node(*of.target, how, step);
      of.target->start();
      expect_to_catch_up(of, of.away);
      if (HasFatalFailure()) return;
      ++met;
    }
  }
  EXPECT_EQ(met, 4 * (steps.what.size() / lockstep::test::stride + 1));
}

// The snapshot is durable, but the log is the old one. The next incarnation repairs that, and crashes too.
TEST(raft_node_installing, recovers_from_a_crash_during_recovery) {
  const operation_range steps = range_of_installation();
  const auto reset = std::find_if(steps.what.begin(), steps.what.end(), [](const std::string& each) {
    return each.find("create") != std::string::npos && each.find("/log/reset") != std::string::npos;
  });
  ASSERT_NE(reset, steps.what.end());
  const std::uint64_t reset_step = steps.first + static_cast<std::uint64_t>(reset - steps.what.begin());
  bool interrupted = true;
  std::uint64_t step = 0;
  for (; interrupted; ++step) {
    SCOPED_TRACE("operation " + std::to_string(step) + " after the restart");
    group_with_one_away of;
    crash_at(*of.target, reset_step);
    of.target->start();
    ASSERT_TRUE(of.world.run_until([&] { return of.target->storage.crashed(); }, 60s));
    stop_node(*of.target, stop::power, 0);
    crash_at(*of.target, of.target->storage.operations() + step);
    of.target->start();
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[of.away] || of.target->storage.crashed(); }, 60s));
    interrupted = of.target->storage.crashed();
    of.target->storage.on_operation(nullptr);
    if (interrupted) {
      stop_node(*of.target, stop::power_with_something, step);
      of.target->start();
    }
    expect_to_catch_up(of, of.away);
    if (HasFatalFailure()) return;
  }
  EXPECT_GT(step, 20u) << "opening takes more operations than that";
}

/// Finds the operations from the sync of the first snapshot that drops a segment until the drop is durable.
std::optional<operation_range> find_compaction(const std::vector<sim::op>& history) {
  const auto drops = [](const sim::op& each) {
    return (each.kind == sim::op_kind::rename || each.kind == sim::op_kind::remove) && each.path.ends_with(".seg");
  };
  const auto dropped = std::find_if(history.begin(), history.end(), drops);
  std::uint64_t written = 0;
  for (auto each = history.begin(); each != dropped; ++each) {
    const bool is_snapshot = each->path.find("/snapshots/") != std::string::npos;
    if (is_snapshot && is_on(*each, sim::op_kind::datasync, ".tmp")) written = each->number;
  }
  bool is_dropped = false;
  return find_range(
      history, [written](const sim::op& each) { return each.number == written; },
      [&](const sim::op& each) {
        is_dropped = is_dropped || drops(each);
        return is_dropped && is_on(each, sim::op_kind::sync_directory, "/log");
      });
}

/// A group whose nodes' logs are compacted soon.
struct group_with_snapshots : group {
  group_with_snapshots() : group(22, with_small_snapshots()) { command_bytes = 200; }
};

TEST(raft_node_installing, recovers_from_a_crash_at_any_step_between_a_snapshot_and_the_compaction_of_the_log) {
  operation_range steps;
  {
    group_with_snapshots of;
    sim::disk& disk = of.world.nodes()[1]->storage;
    disk.keep_history(true);
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[1] && of.nodes[1]->log().base().index != 0; }, 60s));
    ASSERT_TRUE(of.goes_on(1));
    const auto found = find_compaction(disk.history());
    ASSERT_TRUE(found) << disk.story(200);
    steps = *found;
  }
  ASSERT_TRUE(is_met(steps, "rename", ".snap"));
  ASSERT_TRUE(is_met(steps, "sync_directory", "/snapshots"));
  ASSERT_TRUE(is_met(steps, "remove", ".snap"));
  ASSERT_TRUE(is_met(steps, "sync_directory", "/log"));
  std::uint64_t met = 0;
  for (std::uint64_t step = steps.first; step <= steps.last + 1; ++step) {
    for (const stop how : {stop::process, stop::power, stop::power_with_everything, stop::power_with_something}) {
      SCOPED_TRACE("operation " + std::to_string(step) + ", stop " + std::to_string(static_cast<int>(how)));
      group_with_snapshots of;
      sim::node& target = *of.world.nodes()[1];
      crash_at(target, step);
      ASSERT_TRUE(of.world.run_until([&] { return target.storage.crashed(); }, 60s));
      target.storage.on_operation(nullptr);
      stop_node(target, how, step);
      target.start();
      expect_to_catch_up(of, 1);
      if (HasFatalFailure()) return;
      ++met;
    }
  }
  EXPECT_EQ(met, 4 * (steps.what.size() + 1));
}

}  // namespace
}  // namespace lockstep::raft::test
