// The copy-on-write map, states on disk, and when members take their snapshots.
#include "lockstep/state/cow_map.hpp"

#include "lockstep/raft/recover.hpp"

#include "group.hpp"
#include "snapshot_streams.hpp"

#include <random>
#include <set>

namespace lockstep::raft::test::large {
namespace {

using lockstep::test::memory_sink;
using lockstep::test::memory_source;
using lockstep::test::run_in_memory;

// --- cow_map

TEST(cow_map, a_view_keeps_its_moment_whatever_changes_meanwhile) {
  std::mt19937 random(3);
  for (int round = 0; round < 300; ++round) {
    cow_map<unsigned, unsigned> tested;
    std::map<unsigned, unsigned> model;
    const auto change = [&] {
      const auto key = static_cast<unsigned>(random() % 30);
      const auto value = static_cast<unsigned>(random());
      switch (random() % 6) {
        case 0: tested[key] += value, model[key] += value; break;
        case 1: tested.insert_or_assign(key, value), model.insert_or_assign(key, value); break;
        case 2: tested.try_emplace(key, value), model.try_emplace(key, value); break;
        case 3: EXPECT_EQ(tested.erase(key), model.erase(key)); break;
        case 4:
          if (tested.contains(key)) tested.at(key) = model.at(key) = value;
          break;
        default:
          if (random() % 40 == 0) tested.clear(), model.clear();
      }
    };
    for (int i = 0; i < 50; ++i) change();
    const std::vector<std::pair<unsigned, unsigned>> expected(model.begin(), model.end());
    std::vector<std::pair<unsigned, unsigned>> seen;
    cow_map<unsigned, unsigned>::view frozen(tested);
    do {
      for (auto left = random() % 6; left != 0; --left) change();
    } while (frozen.read([&](unsigned key, unsigned value) {
      seen.emplace_back(key, value);
      return random() % 2 == 0;
    }));
    ASSERT_EQ(seen, expected) << round;
    ASSERT_TRUE(std::equal(tested.begin(), tested.end(), model.begin(), model.end())) << round;
  }
}

struct put {
  std::string key;
  std::string value;
};
template <template <class...> class Map>
struct store {
  std::uint64_t puts = 0;
  Map<std::string, std::string> all;
  std::string last;

  void apply(const put& it, const context&) {
    ++puts;
    all[last = it.key] = it.value;
  }
};

TEST(cow_map, a_snapshot_is_written_in_pieces_and_has_the_bytes_of_a_plain_map) {
  store<cow_map> state;
  store<std::map> plain;
  for (int i = 0; i < 5000; ++i) {
    const put next{std::to_string(i), std::string(static_cast<std::size_t>(i == 7 ? 300'000 : 100), 'x')};
    state.apply(next, {});
    plain.apply(next, {});
  }
  service<store<cow_map>, put>::machine machine(state);
  int pieces = 0;
  memory_sink written([&] { state.apply(put{std::to_string(4000 + ++pieces), "changed"}, {}); });
  run_in_memory(machine.snapshot(written));
  const byte_buffer bytes = written.take();
  byte_buffer expected;
  write_value(expected, plain);
  EXPECT_TRUE(as_text(bytes.view()) == as_text(expected.view()));
  EXPECT_GT(pieces, 8);

  memory_source whole(bytes.view(), 1000);
  run_in_memory(machine.restore(whole));
  EXPECT_TRUE(std::equal(state.all.begin(), state.all.end(), plain.all.begin(), plain.all.end()));
  EXPECT_EQ(state.last, "4999");
  for (const std::size_t size : {std::size_t{3}, std::size_t{12}, bytes.size() / 2, bytes.size() - 1}) {
    memory_source cut(bytes.view().first(size), 1000);
    EXPECT_THROW(run_in_memory(machine.restore(cut)), system_error) << size;
  }
}

using service_snapshots = service_fixture;

TEST_F(service_snapshots, members_do_not_take_theirs_at_the_same_record) {
  std::multiset<std::string> taken;
  group.options().snapshot_after_bytes = 20'000;
  group.member_options().on_event = [&](const member_event& it) {
    if (it.is == member_event::about::snapshot) taken.insert(it.text);
  };
  start<service<store<cow_map>, put>>();
  auto client = client_of<service<store<cow_map>, put>>();
  while (taken.size() < 12) {
    get(client.apply(put{"key", std::string(1000, 'x')}));
    run.in().run_for(100ms);
  }
  EXPECT_EQ(std::set(taken.begin(), taken.end()).size(), taken.size());
}

// --- a state on disk

struct add {
  std::string ballast;
};

struct database {
  struct rows {
    std::int64_t sum = 0;
    std::string mark;
  };
  rows committed;
  rows durable;
  int applies = 0, commits = 0, snapshots = 0, restores = 0;
};

struct on_disk {
  explicit on_disk(database& in) : disk(in), sum(in.committed.sum) {}

  std::int64_t apply(const add&, const context&) { return ++disk.applies, ++sum; }
  [[nodiscard]] std::string stored() const { return disk.committed.mark; }
  void commit(std::string_view mark) {
    ++disk.commits;
    disk.committed = {sum, std::string(mark)};
  }
  awaitable<void> sync() {
    disk.durable = disk.committed;
    co_return;
  }
  awaitable<void> digest(snapshot_sink& to) const {
    byte_buffer bytes;
    write_value(bytes, sum);
    co_await to.write(bytes.view());
  }
  awaitable<void> snapshot(snapshot_sink& to) { return ++disk.snapshots, digest(to); }
  awaitable<void> restore(snapshot_source& from) {
    std::array<std::byte, 8> bytes;
    co_await read_whole(from, bytes);
    ++disk.restores;
    sum = read_value<std::int64_t>(bytes).value();
  }

  database& disk;
  std::int64_t sum;
};
using stored_service = service<on_disk, add>;

class service_on_disk : public service_fixture {
 protected:
  service_on_disk() {
    group.options().snapshot_after_bytes = 4000;
    for (const node_id id : {1U, 2U, 3U}) {
      run.run(group.member(id), [this, id](sim::env& on) { return live(on, id); });
    }
  }
  awaitable<void> live(sim::env& on, node_id id) {
    on_disk state(disks[id]);
    const auto self = co_await stored_service::open(on, group.cluster(), id, state, directory, group.options());
    co_await self->run();
  }
  /// @return the last sum.
  std::int64_t add_times(int count) {
    auto client = client_of<stored_service>();
    std::int64_t sum = 0;
    while (count-- != 0) sum = get(client.apply(add{std::string(100, 'x')}));
    run.in().run_for(3s);
    return sum;
  }
  void restart(node_id id, const std::function<void(database&)>& meanwhile = {}) {
    group.member(id).crash();
    if (meanwhile) meanwhile(disks[id]);
    group.member(id).start();
  }
  void expect_everywhere(std::int64_t sum) {
    for (const auto& [id, each] : disks) EXPECT_EQ(each.committed.sum, sum) << id;
  }

  std::map<node_id, database> disks;
  std::string directory = "/bank";
};

TEST_F(service_on_disk, a_start_replays_nothing_and_no_copy_of_the_state_is_made) {
  EXPECT_EQ(add_times(200), 200);
  for (const node_id id : {1U, 2U, 3U}) restart(id);
  EXPECT_EQ(add_times(1), 201);
  for (const auto& [id, each] : disks) {
    EXPECT_EQ(std::tuple(each.applies, each.snapshots, each.restores), std::tuple(201, 0, 0)) << id;
    EXPECT_GT(each.durable.sum, 150) << "the log was compacted";
  }
  EXPECT_THAT(stops, testing::IsEmpty());
}

TEST_F(service_on_disk, one_commit_covers_a_batch) {
  auto client = client_of<stored_service>();
  (void)get(client.apply(add()));
  const int before = disks[1].commits;
  for (int i = 0; i < 60; ++i) (void)begin(client.apply(add()));
  run.in().run_for(3s);
  expect_everywhere(61);
  EXPECT_LT(disks[1].commits - before, 20);
}

TEST_F(service_on_disk, what_a_power_loss_takes_from_the_state_is_replayed) {
  (void)add_times(100);
  ASSERT_LT(disks[1].durable.sum, 100);
  for (const node_id id : {1U, 2U, 3U}) restart(id, [](database& it) { it.committed = it.durable; });
  EXPECT_EQ(add_times(1), 101);
  expect_everywhere(101);
}

TEST_F(service_on_disk, a_whole_snapshot_is_made_only_for_a_member_that_needs_one) {
  (void)add_times(1);
  group.member(3).crash();
  (void)add_times(300);
  group.member(3).start();
  (void)add_times(300);
  expect_everywhere(601);
  EXPECT_EQ(std::tuple(disks[1].snapshots + disks[2].snapshots, disks[3].restores), std::tuple(1, 1));
  restart(3);
  (void)add_times(1);
  EXPECT_EQ(disks[3].restores, 1);
  EXPECT_THAT(stops, testing::IsEmpty());
}

TEST_F(service_on_disk, a_lost_state_comes_back_from_the_group) {
  (void)add_times(200);
  restart(2, [](database& it) { it = {}; });
  EXPECT_THAT(stop_of(2), HasSubstr("no longer has the state that it stored"));
  (void)add_times(1);
  expect_everywhere(201);
}

TEST_F(service_on_disk, a_state_without_its_log_is_refused) {
  (void)add_times(5);
  directory = "/new";
  restart(2);
  EXPECT_THAT(stop_of(2), HasSubstr("which is not in the history of /new"));
}

TEST_F(service_on_disk, a_group_can_be_recovered_from_one_member) {
  (void)add_times(100);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  group.member(1).start([this](sim::env& on) -> awaitable<void> {
    recovery_options alone;
    alone.cluster = "bank";
    alone.id = 1;
    alone.directory = directory;
    alone.members = {{1, group.cluster().members.at(1)}};
    alone.log = group.options().log;
    (void)co_await recover_group(on, alone);
  });
  EXPECT_EQ(stop_of(1), "");
  group.member(1).start([this](sim::env& on) { return live(on, 1); });
  EXPECT_EQ(add_times(100), 200);
  restart(1);
  EXPECT_EQ(add_times(1), 201) << "its new snapshots have the new members";
}

TEST_F(service_on_disk, a_restored_node_refuses_the_state_of_the_old_group) {
  (void)add_times(10);
  auto client = client_of<stored_service>(at(1));
  (void)get(client.untyped().back_up("/backup", 10s));
  (void)add_times(10);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  recovery_options alone;
  alone.cluster = "bank";
  alone.id = 1;
  alone.directory = directory;
  alone.members = {{1, "visitor:7101"}};
  (void)get(restore_group(visitor(), "/backup", alone));
  on_disk state(disks[1]);
  auto opening = stored_service::open(visitor(), cluster("bank", alone.members), 1, state, directory);
  EXPECT_EQ(failure_of<system_error>(std::move(opening)).code(), errc::diverged);
}

TEST_F(service_on_disk, a_backup_has_the_whole_state_and_leaves_no_copy_on_the_member) {
  (void)add_times(100);
  auto client = client_of<stored_service>(at(1));
  (void)get(client.untyped().back_up("/backup", 10s));
  run.in().run_for(1s);
  restart(1, [](database& it) { it = {}; });
  EXPECT_THAT(stop_of(1), HasSubstr("no longer has the state that it stored"));

  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  recovery_options alone;
  alone.cluster = "bank";
  alone.id = 4;
  alone.directory = directory;
  alone.members = {{4, "visitor:7101"}};
  (void)get(restore_group(visitor(), "/backup", alone));
  on_disk state(disks[4]);
  const auto self = get(stored_service::open(visitor(), cluster("bank", alone.members), 4, state, directory));
  EXPECT_EQ(state.sum, 100);
  get(self->untyped().close());
}

}  // namespace
}  // namespace lockstep::raft::test::large
