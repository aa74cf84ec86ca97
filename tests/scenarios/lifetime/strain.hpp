// Slow links, slow or full disks, and bursts in `lifetime`. Slowness is no fault, so it excuses no election.
#pragma once

#include "site.hpp"

namespace lockstep::scenarios::lifetime_scenario {

inline void draw_links(site& in, duration longest_round_trip) {
  sim::network_options& links = in.run.in().net().options;
  links.bytes_per_second = std::uint64_t{125'000} << in.random.below(in.random.chance(0.7) ? 3 : 11);
  links.latency = 20us + up_to(in.random, in.random.chance(0.5) ? longest_round_trip : 10ms) / 2;
  links.buffer_bytes = std::size_t{1} << in.random.between(20, 22);
  in.run.tell("  links carry " + std::to_string(links.bytes_per_second / 125'000) + " Mbit/s, with a round trip of " +
              in_words(2 * links.latency));
}

/// With sync_on::caller, docs/load.md limits the syncs of one batch. On the smallest segments each record takes three.
inline duration draw_sync_time(site& in, duration most) {
  return up_to(in.random, in.with.node.log.sync_where == sync_on::caller ? 1ms : most);
}

/// Some groups spend their whole life on slow links and disks.
inline void draw_lasting_strain(site& in) {
  if (!in.run.random("strain").chance(0.3)) return;
  in.run.cover("lasting slow links");
  draw_links(in, 120ms);
  in.lasting_sync = draw_sync_time(in, 10ms);
  in.set_sync_time(in.lasting_sync);
}

inline duration time_on_link(site& in, std::size_t bytes) {
  const std::uint64_t rate = in.run.in().net().options.bytes_per_second;
  return duration(rate == 0 ? 0 : static_cast<duration::rep>(bytes * 1'000'000'000 / rate));
}

/// Several seconds of the slowest links, or of the processor.
inline burst draw_burst(site& in) {
  burst drawn;
  drawn.count = std::int64_t{1} << (in.random.chance(0.3) ? 0 : in.random.below(7));
  if (in.random.chance(0.4)) {
    drawn.count = 80;
    drawn.cost = up_to(in.random, 50ms);
  } else {
    drawn.bytes = std::min(in.random.between(200'000, 500'000) / static_cast<std::uint64_t>(drawn.count),
                           in.with.node.log.max_payload_bytes - 200);
  }
  in.run.tell("  " + std::to_string(drawn.count) + " writes of " + std::to_string(drawn.bytes) +
              " bytes, each computing for " + in_words(drawn.cost));
  return drawn;
}

inline void await_burst(site& in) {
  in.insist("a burst does not end",
            [&in] { return in.users.ordered ? std::to_string(in.users.last_burst.ok) + " calls have succeeded" : ""; });
}

/// Leaves the burst to meet the next procedures.
inline void begin_burst(site& in) {
  await_burst(in);
  in.users.ordered = draw_burst(in);
  if (in.random.chance(0.5)) in.users.ordered->limit = 500ms + up_to(in.random, 4s);
}

inline bool leads(const machine& it) { return it.is_up() && it.status().core.leader == it.id; }

inline void restart_leader(site& in) {
  for (machine* each : in.members()) {
    if (leads(*each)) in.restart(*each);
  }
}

inline void require_transfer(site& in, const machine& to) {
  in.transfer(to, 30s);
  const bool has_taken_over = in.run.in().run_until([&to] { return leads(to); }, 3s);
  if (!has_taken_over && !in.is_disturbed) fail("a transfer of leadership has failed beside a long record");
}

/// One record takes the links for longer than a short session lasts, and its leader may not see the end.
inline void send_long_record(site& in) {
  await_burst(in);
  const auto limit_links = [&in](std::uint64_t bytes_per_second) {
    for (const node_id from : in.member_ids) {
      for (const node_id to : in.member_ids)
        in.run.in().net().limit_bandwidth(in.at(from).host, in.at(to).host, bytes_per_second);
    }
  };
  limit_links(125'000);
  in.check.excuse_transfer(10s);
  in.users.ordered = burst{1, 1'100'000};
  in.pass(4s + up_to(in.random, 6s));
  if (in.random.chance(0.3)) {
    require_transfer(in, *in.voters().front());
  } else if (in.random.chance(0.8)) {
    restart_leader(in);
  }
  limit_links(0);
  in.insist("a long record does not arrive", [&in] {  // on lasting slow links it may only begin now
    in.check.excuse_pause();
    return in.users.ordered ? "its call has not ended" : "";
  });
}

/// All disks fill together. Reads go on, also after an election.
inline void fill_all_disks(site& in) {
  await_burst(in);
  const std::uint64_t room = in.random.between(150'000, 400'000);
  in.run.tell("  each disk has " + std::to_string(room) + " bytes left");
  for (const std::uint64_t left : {16 * room, 4 * room, room}) {  // a member frees what it can after each step
    for (machine* each : in.members()) each->host.storage.set_capacity(each->host.storage.used() + left);
    in.pass(1s);
  }
  in.users.ordered = burst{12, 60'000, 0s, 10s};
  in.pass(3s + up_to(in.random, 5s));
  for (const machine* each : in.members()) {
    if (leads(*each) && each->status().trouble.starts_with("No space")) in.run.cover("a leader keeps its reserve");
  }
  if (in.random.chance(0.5)) restart_leader(in);
  (void)in.audit();
  for (machine* each : in.members()) each->host.storage.set_capacity(UINT64_MAX);
}

inline raft::term_t highest_term(site& in) {
  raft::term_t highest = 0;
  for (const machine* each : in.members()) highest = std::max(highest, each->is_up() ? each->status().core.term : 0);
  return highest;
}

/// Requires progress in proportion to the slowest resource.
inline void measure_burst(site& in) {
  await_burst(in);
  in.pass(5s);  // an earlier fault may still cause an election, or end a session
  in.await_health();
  sim::network_options& links = in.run.in().net().options;
  const sim::network_options before = links;
  const raft::term_t term = highest_term(in);
  const std::uint64_t lost_sessions = in.users.lost_sessions;
  draw_links(in, 300ms);
  const duration sync = draw_sync_time(in, 20ms);
  in.set_sync_time(sync);
  const burst drawn = draw_burst(in);
  in.users.ordered = drawn;
  await_burst(in);
  if (!in.is_disturbed) {
    // A write crosses the client's link and then the members'. A new segment or a snapshot takes several syncs.
    const duration each = time_on_link(in, drawn.bytes + 200) + drawn.cost + (drawn.bytes == 0 ? 1 : 8) * (sync + 1ms);
    const duration allowed = 2 * (drawn.count + 1) * each + 10 * (4 * links.latency + 4 * sync) + 1s;
    const burst_outcome& got = in.users.last_burst;
    if (highest_term(in) != term) fail("a burst has caused an election");
    if (in.users.lost_sessions != lost_sessions) fail("a burst has cost another client its session");
    if (got.ok != drawn.count) fail("only " + std::to_string(got.ok) + " writes of a burst have succeeded");
    if (got.took > allowed) fail("a burst took " + in_words(got.took) + ", of " + in_words(allowed) + " allowed");
  }
  links = before;
  in.set_sync_time(in.lasting_sync);
}

}  // namespace lockstep::scenarios::lifetime_scenario
