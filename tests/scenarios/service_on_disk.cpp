// A service whose state is on disk counts each request once, although its members lose what they have not synced.
// The members are objects with work for the leader, and the run ends with a backup and a lost session.
#include "scenarios.hpp"

#include "lockstep/sim/service.hpp"

#include <map>

namespace lockstep::scenarios {
namespace service_on_disk_scenario {

struct count {
  std::uint64_t account = 0;
};
using counts = std::map<std::uint64_t, std::uint64_t>;

struct database {
  struct content {
    counts all;
    std::string mark;
  };
  content committed;
  content durable;
};

struct counter {
  counter(sim::env& on, database& in) : env(on), disk(in), all(in.committed.all) {}

  std::uint64_t apply(const count& it, const raft::context&) { return ++all[it.account]; }
  [[nodiscard]] std::string stored() const { return disk.committed.mark; }
  void commit(std::string_view mark) { disk.committed = {all, std::string(mark)}; }
  awaitable<void> sync() {
    const database::content syncing = disk.committed;
    co_await sleep_for(env, 5ms);
    disk.durable = syncing;
  }
  awaitable<void> snapshot(raft::snapshot_sink& to) const { return raft::write_snapshot(to, all); }
  awaitable<void> restore(raft::snapshot_source& from) { all = co_await raft::read_snapshot<counts>(from); }

  sim::env& env;
  database& disk;
  counts all;
};
using counting = raft::service<counter, count>;

struct known {
  explicit known(const sim::service_group& members) : group(members) {}
  sim::service_group group;
  std::map<node_id, database> disks;
  std::uint64_t accounts = 0;
  std::uint64_t answers = 0;
  std::map<node_id, index_t> first_snapshots;
  bool has_backup = false;
  bool has_lost_session = false;
};

using counting_member = raft::service_member<sim::env, counting>;

awaitable<void> lead(sim::env& on, const counting_member& self, node_id id) {
  for (bool was_deposed = false;;) {  // the cancellation may come in the same moment as the timer
    co_await sleep_for(on, 200ms);
    sim::simulation::require(!was_deposed, "a deposed leader goes on with the leader's work");
    was_deposed = self.status().core.leader != id;
  }
}

awaitable<void> take_part(sim::env& on, known& in, node_id id) {
  database& disk = in.disks[id];
  if (on.random() % 2 == 0) disk.committed = disk.durable;
  counter state(on, disk);
  std::unique_ptr<counting_member> self;
  raft::member_options with;
  with.max_response_bytes = 1;
  with.on_event = [&](const raft::member_event& it) {
    if (it.is == raft::member_event::about::snapshot) in.first_snapshots.emplace(id, self->status().snapshot);
  };
  self = co_await counting::open(on, in.group.cluster(), id, state, "/counter", in.group.options(), with);
  self->while_leading([&] { return lead(on, *self, id); });
  co_await self->run();
}

awaitable<void> count_forever(sim::env& on, known& in) {
  const count next{++in.accounts};
  const bool may_lose_answers = next.account % 2 == 0;
  raft::client_options options;
  if (may_lose_answers) options.session.max_response_bytes = 1;
  counting::client client(on, in.group.cluster(), options);
  for (std::uint64_t counted = 0;;) {
    try {
      const std::uint64_t got = co_await client.apply(next);
      sim::simulation::require(got == ++counted, "a request was lost, or counted twice");
    } catch (const raft::call_error& error) {
      if (!may_lose_answers || error.code() != errc::answer_lost) throw;
      if (error.effect() == raft::call_effect::applied) ++counted;
    }
    ++in.answers;
    co_await sleep_for(on, std::chrono::milliseconds(on.random() % 100));
  }
}

// Takes two backups, so that the second finds a snapshot that is too old. Then it holds a session.
awaitable<void> visit(sim::env& on, known& in) {
  raft::client_options options;
  options.session.expiry_ns = 2'000'000'000;
  counting::client client(on, in.group.cluster(), options);
  const count next{++in.accounts};
  for (std::uint64_t counted = 1; counted <= 2; ++counted) {
    (void)co_await client.apply(next);
    const raft::snapshot_info made = co_await client.untyped().back_up("/backup", 30s);
    const auto store = co_await raft::basic_snapshot_store<sim::env>::open(on, "/backup/snapshots");
    byte_buffer bytes;
    bytes.resize(made.state_bytes);
    (void)store->read(made.id.at.index)->read(mutable_bytes(bytes.data(), bytes.size()));
    byte_buffer wanted;  // the last account
    write_value(wanted, std::pair(next.account, counted));
    sim::simulation::require(as_text(bytes.view()).ends_with(as_text(wanted.view())), "a backup lacks a request");
  }
  in.has_backup = true;
  co_await client.session_lost();
  in.has_lost_session = true;
}

void require_staggered_snapshots(sim::simulation& of, known& in) {
  if (in.group.options().snapshot_after_bytes != 4000) return;  // with less, one batch may cover the difference
  of.require(of.in().run_until([&] { return in.first_snapshots.size() == 3; }, 60s), "a member takes no snapshot");
  const auto apart = static_cast<std::int64_t>(in.first_snapshots[3] - in.first_snapshots[1]);
  of.require(apart > 5, "the members take their snapshots together");
}

void try_backup_and_session(sim::simulation& of, known& in) {
  sim::node& visitor = of.in().add_node("visitor");
  visitor.start([&in](sim::env& on) { return visit(on, in); });
  (void)of.in().run_until([&] { return in.has_backup || !visitor.running(); }, 120s);
  of.require(in.has_backup, "no backup was made: " + visitor.failure_text());
  for (node_id id = 1; id <= 3; ++id) in.group.member(id).pause();
  of.require(of.in().run_until([&] { return in.has_lost_session; }, 2500ms), "a holder outlasts its session");
}

void run(sim::simulation& of) {
  const auto owner = std::make_shared<known>(sim::service_group(of, 3, "member"));
  of.keep(owner);
  known& in = *owner;
  of.on_end = [forgive = of.on_end](sim::node& ended) {
    const std::string why = ended.failure_text();
    const bool has_lost_state =
        why.find("state machine") != std::string::npos || why.find("restore") != std::string::npos;
    sim::simulation::require(!has_lost_state, why);
    forgive(ended);
  };
  for (node_id id = 1; id <= 3; ++id) {
    of.run(in.group.member(id), [&in, id](sim::env& on) { return take_part(on, in, id); });
  }
  for (const char* const name : {"ann", "bob"}) of.add(name, [&in](sim::env& on) { return count_forever(on, in); });
  require_staggered_snapshots(of, in);
  sim::fault_plan_options faults;
  faults.lasts = 15s;
  of.chaos(faults);
  of.calm();
  const std::uint64_t before = in.answers;
  const auto have_caught_up = [&] {
    return in.answers > before + 50 && in.disks[1].committed.all == in.disks[2].committed.all &&
           in.disks[2].committed.all == in.disks[3].committed.all;
  };
  of.require(of.in().run_until(have_caught_up, 60s), "the members have not stored the same state after the faults");
  try_backup_and_session(of, in);
}

}  // namespace service_on_disk_scenario

sim::scenario service_on_disk() {
  return {"service_on_disk", "a service whose state is on disk, and is neither replayed twice nor lost",
          &service_on_disk_scenario::run};
}

}  // namespace lockstep::scenarios
