#include "live_files/simulation/links.hpp"

#include "live_files/simulation/site.hpp"

#include <iostream>

namespace lockstep::live_files {
namespace {

using namespace std::chrono_literals;

void start_on_links(sim::world& world, std::array<site, 3>& sites, std::uint64_t mbit, duration round_trip) {
  world.net().options.bytes_per_second = mbit * 125'000;
  world.net().options.latency = round_trip / 2;
  world.net().options.buffer_bytes = 32 << 20;
  for (node_id id = 1; id <= sites.size(); ++id) {
    site& at = sites[id - 1];
    at.disk.now_ns = [&world] { return (sim::wall_begin + world.elapsed()).count(); };
    at.id = id;
    at.log_bytes = 64 << 20;
    at.computer = &world.add_node("n" + std::to_string(id));
    at.computer->start([&at](sim::env& env) { return take_part(env, at); });
  }
  world.run_for(20s);
}

/// The leader falls silent while it sends a file, as when TCP repairs a loss. @return whether it stays.
bool keeps_silent_leader(std::uint64_t mbit, duration round_trip, std::size_t file_bytes, duration silence) {
  std::array<site, 3> sites;
  sim::world world(1);
  start_on_links(world, sites, mbit, round_trip);
  const auto& core = sites[0].running->member().node().core();
  const auto term = core.term();
  const site& leader = sites.at(core.leader() - 1);
  leader.disk.users().create("file")->write(0, as_bytes(std::string(file_bytes, 'x')));
  leader.running->space().look_at("file", hint::written);
  world.run_for(2s);
  leader.computer->pause();
  world.run_for(silence);
  leader.computer->resume();
  world.run_for(3s);
  std::cout << silence / 1ms << " ms of silence at " << mbit << " Mbit/s: " << core.term() - term << " elections\n";
  return core.term() == term;
}

void save(const site& author, const std::string& name, std::size_t bytes) {
  author.disk.users().create(name)->write(0, as_bytes(name + std::string(bytes, 'x')));
  author.running->space().look_at(name, hint::written);
}

/// Saves files at a follower. They must cross each link once, at half its rate or more, and cause no election.
bool crosses_links(std::uint64_t mbit, duration round_trip, std::size_t files, std::size_t file_bytes) {
  std::array<site, 3> sites;
  sim::world world(1);
  start_on_links(world, sites, mbit, round_trip);
  const auto& core = sites[0].running->member().node().core();
  const auto term = core.term();
  const site &leader = sites.at(core.leader() - 1), &author = sites[core.leader() % sites.size()];
  const auto bytes_sent = [&] { return world.net().bytes_sent(*author.computer, *leader.computer); };
  save(author, "opens the connections and the session", largest_inside);
  world.run_for(20s);
  const std::uint64_t sent_before = bytes_sent();
  for (std::size_t i = 0; i < files; ++i) save(author, std::to_string(i), file_bytes);
  const std::size_t hops = file_bytes > largest_inside ? 1 : 2;  // a record goes to the leader, and comes back
  const duration plain = std::chrono::microseconds(hops * files * file_bytes * 8 / mbit);
  const duration limit = 2 * plain + 12 * round_trip;
  const auto has_all = [files](const site& at) { return at.disk.users().list("").size() > files; };
  duration took{0};
  for (; took < 2 * limit && !std::ranges::all_of(sites, has_all); took += 100ms) world.run_for(100ms);
  const std::uint64_t percent = (bytes_sent() - sent_before) * 100 / (files * file_bytes);
  std::cout << files << " x " << file_bytes << " bytes at " << mbit << " Mbit/s: " << took / 1ms << " ms of "
            << limit / 1ms << ", " << percent << " % of the bytes, " << core.term() - term << " elections\n";
  return took <= limit && percent <= 110 && core.term() == term;
}

/// The author dies while a node fetches many files from it. That node must soon get them from the third one.
bool leaves_dead_source() {
  constexpr std::size_t files = 50;
  std::array<site, 3> sites;
  sim::world world(1);
  start_on_links(world, sites, 1000, 60ms);
  const node_id leader = sites[0].running->member().node().core().leader();
  const site &author = sites[leader % sites.size()], &late = sites[(leader + 1) % sites.size()];
  world.net().limit_bandwidth(*author.computer, *late.computer, 125'000);
  for (std::size_t i = 0; i < files; ++i) save(author, std::to_string(i), 140'000);
  world.run_for(5s);
  author.computer->crash();
  duration took{0};
  for (; took < 30s && late.disk.users().list("").size() < files; took += 100ms) world.run_for(100ms);
  std::cout << "another source after " << took / 1ms << " ms\n";
  return took > 0s && took < 1s;
}

}  // namespace

bool crosses_all_links() {
  const std::array passed{crosses_links(1, 20ms, 8, 1 << 20),          crosses_links(1, 100ms, 20, 100'000),
                          crosses_links(200, 300ms, 1, 24 << 20),      crosses_links(50, 300ms, 64, 140'000),
                          crosses_links(50, 300ms, 50, 100'000),       keeps_silent_leader(1, 20ms, 1 << 20, 3s),
                          keeps_silent_leader(1000, 300ms, 1, 1500ms), !keeps_silent_leader(1000, 1ms, 1 << 20, 800ms)};
  return leaves_dead_source() && std::ranges::count(passed, false) == 0;
}

}  // namespace lockstep::live_files
