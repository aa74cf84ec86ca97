// The bodies of sim::simulation, including the effect of each fault family. See sim/simulation.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/simulation.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL simulation::simulation(const run_options& options)
    : options_(options), world_(options.seed, schedule_of(options.seed)), restarts_(world_.random("restarts")) {
  world_.keep_timeline = options.keep_timeline;
  draw_network();
}

LOCKSTEP_SIM_DECL node& simulation::add(std::string name, node::program runs) {
  node& added = world_.add_node(std::move(name));
  run(added, std::move(runs));
  return added;
}

LOCKSTEP_SIM_DECL void simulation::run(node& host, node::program runs) {
  host.on_end = [this](node& ended) { program_ended(ended); };
  host.start(std::move(runs));
}

LOCKSTEP_SIM_DECL void simulation::allow_damage(std::vector<const node*> nodes, std::size_t most) {
  random_stream random = world_.random("damaged disks");
  while (damaged_.size() < most && !nodes.empty()) {
    const auto chosen = nodes.begin() + static_cast<std::ptrdiff_t>(random.below(nodes.size()));
    damaged_.push_back((*chosen)->index);
    nodes.erase(chosen);
  }
}

LOCKSTEP_SIM_DECL void simulation::chaos(fault_plan_options options) {
  options.begin += world_.elapsed();
  options.damaged = damaged_;
  plan_ = draw_fault_plan(world_, world_.nodes().size(), options);
  for (const fault_event& each : plan_) {
    // A disabled fault is queued too, so that the order of the other events stays the same.
    world_.at(each.at, [this, each, happens = is_on(each)] {
      if (happens && calms_ == 0) begin(each);
    });
  }
  std::erase_if(plan_, [this](const fault_event& each) { return options_.without.has(each.family); });
  world_.run_for(options.begin + options.lasts - world_.elapsed());
}

LOCKSTEP_SIM_DECL void simulation::disturb(const std::vector<node*>& targets, fault_plan_options options) {
  constexpr std::uint32_t numbers_per_burst = 10'000;
  if (targets.empty()) return;
  options.begin += world_.elapsed();
  options.damaged.clear();
  const world source(world_.random("burst " + std::to_string(++bursts_))());
  for (fault_event each : draw_fault_plan(source, targets.size(), options)) {
    each.number += bursts_ * numbers_per_burst;
    each.target = targets[each.target]->index;
    world_.at(each.at, [this, each, happens = is_on(each), calms = calms_] {
      if (happens && calms_ == calms) begin(each);
    });
    if (!options_.without.has(each.family)) plan_.push_back(each);
  }
}

LOCKSTEP_SIM_DECL void simulation::tell(std::string text) {
  timeline_entry entry;
  entry.at = world_.elapsed();
  entry.kind = "note";
  entry.text = std::move(text);
  story_.push_back(entry);
  world_.note(std::move(entry));
}

LOCKSTEP_SIM_DECL void simulation::calm() {
  end_all_faults();
  for (const auto& each : world_.nodes()) heal(*each);
}

LOCKSTEP_SIM_DECL void simulation::calm(const std::vector<node*>& survivors) {
  end_all_faults();
  random_stream random = world_.random("left behind");
  for (const auto& each : world_.nodes()) {
    if (std::find(survivors.begin(), survivors.end(), each.get()) == survivors.end()) {
      keep_down(*each, random);
    } else {
      heal(*each);
    }
  }
}

LOCKSTEP_SIM_DECL bool simulation::is_on(const fault_event& fault) const {
  if (options_.without.has(fault.family)) return false;
  const auto& only = options_.only;
  return !only || std::find(only->begin(), only->end(), fault.number) != only->end();
}

LOCKSTEP_SIM_DECL schedule_options simulation::schedule_of(std::uint64_t seed) {
  random_stream random = random_stream::of(seed, "schedule");
  schedule_options options;
  options.random_ties = random.chance(0.75);
  options.inline_dispatch = random.chance(0.5) ? random.unit() : 1.0;
  return options;
}

LOCKSTEP_SIM_DECL void simulation::draw_network() {
  random_stream random = world_.random("network options");
  network_options& options = world_.net().options;
  options.latency = std::chrono::microseconds(random.between(20, 2000));
  options.jitter = std::chrono::microseconds(random.between(1, 3000));
  if (random.chance(0.3)) options.bytes_per_second = random.between(100'000, 100'000'000);
  options.buffer_bytes = std::size_t{1} << random.between(12, 18);
  options.backlog = random.between(1, 128);
}

LOCKSTEP_SIM_DECL void simulation::forgive_system_errors(node& ended) {
  if (!ended.failure()) return;
  try {
    std::rethrow_exception(ended.failure());
  } catch (const system_error&) {
  }
}

LOCKSTEP_SIM_DECL void simulation::program_ended(node& ended) {
  if (on_end) on_end(ended);
  restart_later(ended, duration(static_cast<std::int64_t>(restarts_.between(1'000'000, 500'000'000))));
}

LOCKSTEP_SIM_DECL void simulation::restart_later(node& down, duration after) {
  world_.at(world_.elapsed() + after, [this, &down, incarnation = down.lives()] {
    const bool stays_down = std::find(kept_down_.begin(), kept_down_.end(), &down) != kept_down_.end();
    if (!down.running() && down.lives() == incarnation && !stays_down) down.start();
  });
}

LOCKSTEP_SIM_DECL void simulation::end_all_faults() {
  ++calms_;
  for (auto& each : std::exchange(active_faults_, {})) each.second();
  kept_down_.clear();
}

LOCKSTEP_SIM_DECL void simulation::heal(node& broken) {
  broken.storage.clear_faults();
  broken.disk_time = disk_timing();
  broken.resume();
  if (!broken.running()) broken.start();
}

LOCKSTEP_SIM_DECL void simulation::keep_down(node& broken, random_stream& random) {
  kept_down_.push_back(&broken);
  switch (random.below(4)) {
    case 0: return broken.crash();
    case 1: return broken.lose_power(power_cut::seeded(random()));
    case 2: return broken.pause();
    default: break;
  }
  world_.net().isolate(broken);
  active_faults_.emplace_back(no_fault, [this, &broken] { world_.net().rejoin(broken); });
}

LOCKSTEP_SIM_DECL void simulation::announce(const fault_event& fault, node& on, std::string text) {
  note(fault, on, std::move(text));
  if (on_fault) on_fault(fault, on);
}

LOCKSTEP_SIM_DECL void simulation::note(const fault_event& fault, const node& on, std::string text) {
  if (!world_.keep_timeline) return;
  timeline_entry entry;
  entry.node = on.name;
  entry.kind = "fault";
  entry.text = std::move(text) + " (fault " + std::to_string(fault.number) + ")";
  world_.note(std::move(entry));
}

LOCKSTEP_SIM_DECL void simulation::undo_later(const fault_event& fault, std::function<void()> undo) {
  active_faults_.emplace_back(fault.number, [this, fault, action = std::move(undo)] {
    note(fault, *world_.nodes()[fault.target], "healed: " + std::string(to_string(fault.family)));
    action();
  });
  world_.at(world_.elapsed() + fault.lasts, [this, number = fault.number] {
    const auto found = std::find_if(active_faults_.begin(), active_faults_.end(),
                                    [number](const auto& each) { return each.first == number; });
    if (found == active_faults_.end()) return;
    const std::function<void()> action = std::move(found->second);
    active_faults_.erase(found);
    action();
  });
}

LOCKSTEP_SIM_DECL void simulation::begin(const fault_event& fault) {
  node& target = *world_.nodes()[fault.target];
  switch (fault.family) {
    case fault_family::crash:
      if (!target.running()) return;
      announce(fault, target, "crash");
      target.crash();
      return restart_later(target, fault.lasts);
    case fault_family::power_loss:
      if (!target.running()) return;
      announce(fault, target, "power loss");
      target.lose_power(power_cut::seeded(fault.detail));
      return restart_later(target, fault.lasts);
    case fault_family::pause:
      if (target.paused()) return;
      announce(fault, target, "pause");
      target.pause();
      return undo_later(fault, [&target] { target.resume(); });
    case fault_family::partition: return partition(fault);
    case fault_family::reset: return reset_connections(fault, target);
    case fault_family::slow_network: return slow_path(fault);
    case fault_family::partial_io:
      world_.net().options.partial = static_cast<double>(fault.detail % 100 + 1) / 100.0;
      return announce(fault, target, "all nodes read and write in parts");
    case fault_family::clock: return skew_clocks(fault, target);
    case fault_family::sync_failure: return fail_next_sync(fault, target);
    case fault_family::disk_full: return fill_disk(fault, target);
    case fault_family::slow_disk: return slow_down_disk(fault, target);
    case fault_family::bit_rot: return rot(fault, target);
    case fault_family::misdirected: return misdirect(fault, target);
    case fault_family::corruption: return corrupt_path(fault);
  }
}

LOCKSTEP_SIM_DECL void simulation::reset_connections(const fault_event& fault, node& target) {
  node& other = *world_.nodes()[fault.detail % world_.nodes().size()];
  announce(fault, target, "connections with " + other.name + " reset");
  (void)world_.net().reset(target, other);
}

LOCKSTEP_SIM_DECL void simulation::skew_clocks(const fault_event& fault, node& target) {
  const std::int64_t most = std::chrono::nanoseconds(std::chrono::hours(1)).count();
  const auto by = static_cast<std::int64_t>(fault.detail % static_cast<std::uint64_t>(2 * most)) - most;
  announce(fault, target, "calendar jumps by " + std::to_string(by / 1'000'000) + " ms");
  target.clock.wall_offset += duration(by);
  target.clock.drift_ppm = static_cast<std::int64_t>(fault.detail / 7 % 100'001) - 50'000;
}

LOCKSTEP_SIM_DECL void simulation::fail_next_sync(const fault_event& fault, node& target) {
  announce(fault, target, "next sync fails");
  sim::fault failing;
  failing.kinds = {op_kind::datasync};
  target.storage.inject(failing);
}

LOCKSTEP_SIM_DECL void simulation::fill_disk(const fault_event& fault, node& target) {
  announce(fault, target, "disk full");
  target.storage.set_capacity(target.storage.used() + fault.detail % 4 * page_size);
  undo_later(fault, [&target] { target.storage.set_capacity(std::numeric_limits<std::uint64_t>::max()); });
}

LOCKSTEP_SIM_DECL void simulation::slow_down_disk(const fault_event& fault, node& target) {
  announce(fault, target, fault.detail % 2 == 0 ? "disk stalls" : "disk is slow");
  if (fault.detail % 2 == 0) {
    target.disk_time.stalled_until = world_.elapsed() + fault.lasts;
    return;
  }
  target.disk_time.extra = std::chrono::milliseconds(1 + fault.detail / 2 % 200);
  undo_later(fault, [&target] { target.disk_time.extra = duration(0); });
}

LOCKSTEP_SIM_DECL void simulation::rot(const fault_event& fault, node& target) {
  random_stream random(fault.detail);
  disk& on = target.storage;
  const std::string path = any_file(on, random);
  if (path.empty()) return;
  const std::vector<std::byte> bytes = *on.bytes(path);
  const std::uint64_t at = random.below(bytes.size());
  const std::uint64_t shape = random.below(4);
  // A file system repair can shorten a file. The node must be down: a program that maps the file would die.
  if (shape < 2 && !target.running()) {
    announce(fault, target, path + " loses its end from byte " + std::to_string(at) + " on");
    return on.replace(path, bytes_view(bytes).first(static_cast<std::size_t>(at)));
  }
  if (shape < 3) {
    announce(fault, target, "a bit of " + path + " flips");
    (void)on.rot(path, random);
    return;
  }
  announce(fault, target, "the next read of byte " + std::to_string(at) + " of " + path + " fails");
  sim::fault bad_sector;
  bad_sector.kinds = {op_kind::pread, op_kind::map};
  bad_sector.path_contains = path;
  bad_sector.touching = at;
  on.inject(bad_sector);
}

LOCKSTEP_SIM_DECL void simulation::misdirect(const fault_event& fault, node& target) {
  random_stream random(fault.detail);
  elsewhere lands;
  lands.path = any_file(target.storage, random);
  if (lands.path.empty()) return;
  lands.page = random.below(target.storage.bytes(lands.path)->size() / page_size + 1);
  const std::uint64_t shape = random.below(3);
  if (shape == 0) lands.path = "/nowhere";
  if (shape == 1) lands.path.clear();
  const std::string where = lands.path.empty() ? "its file" : lands.path;
  announce(fault, target,
           shape == 0 ? "an upcoming write is lost"
                      : "an upcoming write lands in page " + std::to_string(lands.page) + " of " + where);
  sim::fault misdirected;
  misdirected.nth = random.below(8);
  misdirected.kinds = {op_kind::pwrite};
  misdirected.misdirect = std::move(lands);
  target.storage.inject(misdirected);
}

LOCKSTEP_SIM_DECL std::string simulation::any_file(const disk& on, random_stream& random) {
  std::vector<std::string> files = on.files();
  std::erase_if(files, [&on](const std::string& path) { return on.bytes(path)->empty(); });
  return files.empty() ? std::string() : files[static_cast<std::size_t>(random.below(files.size()))];
}

LOCKSTEP_SIM_DECL void simulation::partition(const fault_event& fault) {
  std::vector<std::pair<node*, node*>> cut;
  const auto& all = world_.nodes();
  random_stream random(fault.detail);
  const std::uint64_t shape = random.below(3);
  const std::uint64_t group = random();  // a bit for each node
  std::string text = shape == 0 ? "cut off from all" : shape == 1 ? "does not reach" : "split:";
  for (const auto& from : all) {
    for (const auto& to : all) {
      if (from == to) continue;
      const bool from_target = from->index == fault.target;
      const bool to_target = to->index == fault.target;
      const bool first = ((group >> from->index) & 1) != 0, second = ((group >> to->index) & 1) != 0;
      const bool is_cut = shape == 0 ? from_target || to_target : shape == 1 ? from_target && second : first != second;
      if (!is_cut) continue;
      cut.emplace_back(from.get(), to.get());
      if (shape == 1) text += " " + to->name;
      if (shape == 2 && first) text += " " + from->name + "|" + to->name;
    }
  }
  if (cut.empty()) return;
  announce(fault, *all[fault.target], text);
  network& net = world_.net();
  for (const auto& [from, to] : cut) net.block(*from, *to);
  undo_later(fault, [&net, cut] {
    for (const auto& [from, to] : cut) net.unblock(*from, *to);
  });
}

LOCKSTEP_SIM_DECL void simulation::slow_path(const fault_event& fault) {
  node& from = *world_.nodes()[fault.target];
  node& to = *world_.nodes()[fault.detail % world_.nodes().size()];
  network& net = world_.net();
  if (fault.detail / 16 % 2 == 0) {
    const auto extra = std::chrono::milliseconds(fault.detail / 32 % 2000);
    announce(fault, from, "path to " + to.name + " takes " + std::to_string(extra.count()) + " ms longer");
    net.delay(from, to, extra);
  } else {
    announce(fault, from, "path to " + to.name + " has low bandwidth");
    net.limit_bandwidth(from, to, 1000 + fault.detail / 32 % 100'000);
  }
  undo_later(fault, [&net, &from, &to] {
    net.delay(from, to, duration(0));
    net.limit_bandwidth(from, to, 0);
  });
}

LOCKSTEP_SIM_DECL void simulation::corrupt_path(const fault_event& fault) {
  const auto& all = world_.nodes();
  if (all.size() < 2) return;
  node& from = *all[fault.target];
  node& to = *all[(fault.target + 1 + fault.detail % (all.size() - 1)) % all.size()];
  announce(fault, from, "path to " + to.name + " alters bytes");
  network& net = world_.net();
  net.corrupt(from, to, 1.0 / static_cast<double>(1 + fault.detail / 16 % 64));
  undo_later(fault, [&net, &from, &to] { net.corrupt(from, to, 0); });
}

LOCKSTEP_SIM_DECL void simulation::keep(std::shared_ptr<void> used) { kept_.push_back(std::move(used)); }

}  // namespace lockstep::sim
