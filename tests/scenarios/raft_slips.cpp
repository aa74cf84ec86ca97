// See raft_slips.hpp.
#include "raft_slips.hpp"

#include "slip_group.hpp"

namespace lockstep::scenarios {
namespace raft_slips {

// A wrong address names a node that is a group of its own.
void another_group_is_added(slip& in) {
  start(in, false);
  const auto both_lead = [&] {
    return std::all_of(in.places.begin(), in.places.end(), [](const place& each) {
      return each.node && each.node->core().role() == role::leader && each.node->core().group_is_certain();
    });
  };
  in.until("both groups have a leader", both_lead);
  in.works(5);
  in.machine(0).crash();  // its next term is a later one than the other's
  in.machine(0).start();
  in.until("both groups have a leader again", both_lead);
  const term_t before = in.places[1].node->core().term();
  in.add_to_first = 2;
  in.until("the node is added", [&] { return in.places[0].node && in.places[0].node->core().members().is_member(2); });
  in.run.in().run_for(20s);
  sim::simulation::require(both_lead() && in.places[1].node->core().term() == before,
                           "a node stopped leading its own group, because another one has added it");
  sim::simulation::require(!in.places[0].node->status().refused.empty() && !in.places[1].node->status().refused.empty(),
                           "a node of another group was refused, and one side reports no reason");
}

// Two machines are restored from a backup; the third has what was acknowledged since.
void older_disks_are_put_back(slip& in) {
  start(in, true);
  in.works(10);
  for (std::size_t i = 0; i < 3; ++i) in.machine(i).crash();
  std::vector<std::map<std::string, std::vector<std::byte>>> copies(2);
  for (std::size_t i = 0; i < copies.size(); ++i) {
    for (const std::string& path : in.machine(i).storage.files()) copies[i][path] = *in.machine(i).storage.bytes(path);
  }
  for (std::size_t i = 0; i < 3; ++i) in.machine(i).start();
  in.works(20);
  const std::string last = in.places[2].applied && !in.places[2].applied->empty() ? in.places[2].applied->back() : "";
  for (std::size_t i = 0; i < 3; ++i) in.machine(i).crash();
  for (std::size_t i = 0; i < copies.size(); ++i) {
    for (const auto& [path, bytes] : copies[i]) in.machine(i).storage.replace("/backup" + path, bytes);
    in.places[i].directory = "/backup/data";
    in.machine(i).start();
  }
  in.works(40);
  in.places[2].applied.reset();
  in.machine(2).start();
  in.until("the third node runs", [&] { return in.places[2].node != nullptr; });
  in.run.in().run_for(20s);
  sim::simulation::require(last.empty() || in.has(2, last), "a node has lost what it knew to be committed");
  sim::simulation::require(in.places[2].node && in.places[2].node->core().leader() == 0,
                           "a node follows a leader that lacks what is committed there");
}

void a_disk_is_full(slip& in) {
  start(in, true);
  in.works(10);
  std::size_t full = 0;
  in.until("a follower", [&] {
    for (full = 0; full < 3; ++full) {
      if (in.places[full].node && in.places[full].node->core().leader() != 0 &&
          in.places[full].node->core().role() != role::leader) {
        return true;
      }
    }
    return false;
  });
  sim::disk& disk = in.machine(full).storage;
  disk.set_capacity(disk.used());
  in.command_bytes = 4000;
  in.works(50);
  const std::uint64_t lives = in.machine(full).lives();
  in.until("the node reports that its disk is full", [&] {
    return in.places[full].node && in.places[full].node->status().not_ready.find("No space") != std::string::npos;
  });
  in.works(10);
  sim::simulation::require(in.machine(full).lives() == lives, "a full disk has ended a node");
  disk.set_capacity(std::uint64_t{1} << 40);
  const std::uint64_t wanted = in.acknowledged;
  in.until("the node has caught up, and reports no trouble", [&] {
    const place& at = in.places[full];
    return at.node && at.applied->size() >= wanted && at.node->status().trouble.empty();
  });
}

// A folder named "log" is what people clear when a disk is full.
void a_log_is_removed(slip& in) {
  start(in, true);
  const std::size_t leader = in.stop_a_follower(), victim = (leader + 1) % 3, lagging = (leader + 2) % 3;
  in.works(10);
  const std::string last = in.last_acknowledged;
  in.machine(leader).crash();
  sim::node& target = in.machine(victim);
  target.crash();
  target.storage.replace("/rest/hard_state", *target.storage.bytes("/data/hard_state"));
  in.places[victim].directory = "/rest";
  target.start();
  in.machine(lagging).start();
  in.run.in().run_for(5s);
  if (!target.running()) target.start();
  in.run.in().run_for(10s);
  in.machine(leader).start();
  in.works(10);
  in.until("every node has what was acknowledged", [&] { return in.has(victim, last) && in.has(lagging, last); });
}

void the_wrong_node_is_removed(slip& in) {
  start(in, true);
  const std::size_t leader = in.stop_a_follower();
  in.works(10);
  in.to_remove = (leader + 1) % 3 + 1;
  in.works(10);
}

void a_bit_flips_on_the_leader(slip& in) {
  start(in, true);
  const std::size_t leader = in.stop_a_follower(), lagging = (leader + 2) % 3;
  in.command_bytes = 4000;
  in.works(50);
  const std::string path = "/data/log/00000000000000000001.seg";
  std::vector<std::byte> bytes = *in.machine(leader).storage.bytes(path);
  *std::find(bytes.begin() + 30'000, bytes.end(), std::byte{'.'}) = std::byte{','};
  in.machine(leader).storage.replace(path, bytes);
  in.machine(lagging).start();
  const index_t wanted = in.places[leader].node->applied();
  in.until("the follower has caught up",
           [&] { return in.places[lagging].node && in.places[lagging].node->applied() >= wanted; });
}

// Damages each node in another third of its first segment's records.
void damage_all(slip& in) {
  sim::random_stream random = in.run.random("damage");
  for (std::size_t i = 0; i < 3; ++i) {
    const std::uint64_t from = log_format::segment_header_bytes + 1000 + i * 8000 + random.below(3000);
    const std::uint64_t count = random.chance(0.5) ? 1 : random.below(3000);
    for (std::uint64_t at = from; at <= from + count; ++at) {
      in.machine(i).storage.flip_bit("/data/log/00000000000000000001.seg", at);
    }
  }
}

void all_have(slip& in, const std::string& command) {
  in.until("every node has what was acknowledged",
           [&] { return in.has(0, command) && in.has(1, command) && in.has(2, command); });
}

void all_logs_are_damaged(slip& in, bool while_running) {
  if (while_running) in.scrub_pause = 2s;
  in.command_bytes = 500;
  start(in, true);
  in.works(in.run.random("records").between(60, 200));  // the first segment may be sealed
  const std::string last = in.last_acknowledged;
  all_have(in, last);
  for (std::size_t i = 0; i < 3 && !while_running; ++i) in.machine(i).crash();
  damage_all(in);
  const auto is_repaired = [](const place& each) { return each.node && each.node->status().repairs != 0; };
  const duration until = in.run.in().elapsed() + 30s;
  while (!std::all_of(in.places.begin(), in.places.end(), is_repaired)) {
    sim::simulation::require(in.run.in().elapsed() < until, "a damaged log was not repaired");
    for (std::size_t i = 0; i < 3; ++i) {
      if (!in.machine(i).running()) in.machine(i).start();
    }
    in.run.in().run_for(100ms);
  }
  in.works(10);
  all_have(in, last);
}

// Of the two nodes that have a record, one is down and the other has it damaged.
void the_last_running_copy_is_damaged(slip& in) {
  start(in, true);
  const std::size_t leader = in.stop_a_follower(), victim = (leader + 1) % 3, lagging = (leader + 2) % 3;
  in.works(10);
  in.command_bytes = 100;
  in.works(10);
  const std::string last = in.last_acknowledged;
  in.machine(leader).crash();
  sim::node& target = in.machine(victim);
  target.crash();
  const std::string path = "/data/log/00000000000000000001.seg";
  target.storage.flip_bit(path, as_text(*target.storage.bytes(path)).find(std::string(50, '.')));
  target.start();
  in.machine(lagging).start();
  in.run.in().run_for(5s);
  if (!target.running()) target.start();
  in.run.in().run_for(10s);
  in.machine(leader).start();
  in.works(10);
  all_have(in, last);
}

void the_leaders_disk_stays_slow(slip& in) {
  start(in, true);
  const std::size_t leader = in.stop_a_follower();
  in.machine((leader + 2) % 3).start();
  in.machine(leader).disk_time.extra = 300ms;
  in.run.in().run_for(15s);
  const std::uint64_t before = in.acknowledged;
  in.run.in().run_for(3s);
  sim::simulation::require(in.acknowledged > before + 20, "one slow disk holds up the group");
}

// One machine after another is lost for good and replaced, until no founder is left.
void all_machines_are_replaced(slip& in) {
  start(in, true);
  in.works(10);
  const std::string early = in.last_acknowledged;
  const std::size_t first = in.run.random("first loss").below(3);
  for (std::size_t i = 3; i < 6; ++i) {
    const std::size_t lost = (first + i) % 3;
    in.machine(lost).crash();
    in.works(5);
    in.places.emplace_back();
    in.run.add("n" + std::to_string(i + 1), [&in, i](sim::env& on) { return live(on, in, i); });
    in.changes = {{change_type::remove, lost + 1, ""},
                  {change_type::add_learner, i + 1, address_of(i + 1)},
                  {change_type::add_voter, i + 1, ""}};
    in.until("a machine is replaced", [&] { return in.changes.empty(); });
  }
  in.works(10);
  in.until("the new nodes have everything", [&] { return in.has(3, early) && in.has(4, early) && in.has(5, early); });
}

// Some of one node's paths, in either direction, carry nothing from now on.
void a_cut_stays(slip& in) {
  start(in, true);
  in.works(10);
  sim::random_stream random = in.run.random("cut");
  const std::size_t victim = random.below(3);
  const std::uint64_t paths = random.between(1, 15);
  for (std::size_t path = 0; path < 4; ++path) {
    sim::node &one = in.machine(victim), &other = in.machine((victim + 1 + path / 2) % 3);
    if ((paths >> path & 1) != 0) in.run.in().net().block(path % 2 == 0 ? one : other, path % 2 == 0 ? other : one);
  }
  in.run.in().run_for(15s);
  const std::uint64_t before = in.acknowledged;
  in.run.in().run_for(10s);
  sim::simulation::require(in.acknowledged > before + 200, "a lasting cut holds up the healthy majority");
}

}  // namespace raft_slips

void run_raft_slip(sim::simulation& of) {
  using namespace raft_slips;
  const std::uint64_t lasting = of.random("lasting").below(10);
  const std::uint64_t which = lasting < 2 ? 10 + lasting : of.random("slip").below(10);
  const auto in = std::make_shared<slip>(of, which == 0 ? 2 : 3);
  if (which == 10) in->places.reserve(6);  // running nodes refer to theirs
  of.keep(in);
  if (which == 0) another_group_is_added(*in);
  if (which == 1) older_disks_are_put_back(*in);
  if (which == 2) a_disk_is_full(*in);
  if (which == 3) a_log_is_removed(*in);
  if (which == 4) the_wrong_node_is_removed(*in);
  if (which == 5) a_bit_flips_on_the_leader(*in);
  if (which == 6 || which == 7) all_logs_are_damaged(*in, which == 7);
  if (which == 8) the_last_running_copy_is_damaged(*in);
  if (which == 9) the_leaders_disk_stays_slow(*in);
  if (which == 10) all_machines_are_replaced(*in);
  if (which == 11) a_cut_stays(*in);
}

}  // namespace lockstep::scenarios
