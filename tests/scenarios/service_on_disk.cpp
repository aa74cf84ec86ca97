// A service whose state is on disk counts each request once, although its members lose what they have not synced.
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
    co_await pause(env, 5ms);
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
};

awaitable<void> take_part(sim::env& on, known& in, node_id id) {
  database& disk = in.disks[id];
  if (on.random() % 2 == 0) disk.committed = disk.durable;
  counter state(on, disk);
  const auto self = co_await counting::open(on, in.group.cluster(), id, state, "/counter", in.group.options());
  co_await self->run();
}

awaitable<void> count_forever(sim::env& on, known& in) {
  counting::client client(on, in.group.cluster());
  const count next{++in.accounts};
  for (std::uint64_t expected = 1;; ++expected) {
    const std::uint64_t got = co_await client.apply(next);
    sim::simulation::require(got == expected, "a request was lost, or counted twice");
    ++in.answers;
    co_await pause(on, std::chrono::milliseconds(on.random() % 100));
  }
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
}

}  // namespace service_on_disk_scenario

sim::scenario service_on_disk() {
  return {"service_on_disk", "a service whose state is on disk, and is neither replayed twice nor lost",
          &service_on_disk_scenario::run};
}

}  // namespace lockstep::scenarios
