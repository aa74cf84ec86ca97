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

/// docs/load.md limits the syncs of one batch. On the smallest segments each record takes three.
inline duration draw_sync_time(site& in, duration most) {
  const log_options& log = in.with.node.log;
  if (log.segment_bytes <= log_format::segment_header_bytes) most = std::min<duration>(most, 10ms);
  return up_to(in.random, log.sync_where == sync_on::caller ? 1ms : most);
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
  in.made.strained_until = std::max(in.made.strained_until, in.now() + 30s);
  if (in.random.chance(0.5)) in.users.ordered->limit = 500ms + up_to(in.random, 4s);
}

inline void restart_leader(site& in) {
  for (machine* each : in.members()) {
    if (each->leads()) in.restart(*each);
  }
}

inline void require_transfer(site& in, machine& to) {
  (void)in.transfer(to, /*forces=*/false, 30s);
  const bool has_taken_over = in.run.in().run_until([&to] { return to.leads(); }, 3s);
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
  in.users.holds_session = true;
  in.pass(std::max(in.clients_back_at - in.now(), duration(0)) + 6s);
  const std::uint64_t lost_sessions = in.users.lost_sessions;
  const std::size_t reigns = in.known.reigns.size();
  limit_links(125'000);
  in.made.strained_until = in.now() + 60s;
  in.check.excuse_transfer(10s);
  in.users.ordered = burst{1, 1'100'000};
  in.pass(4s + up_to(in.random, 6s));
  const bool keeps_leader = in.random.chance(0.4);
  if (!keeps_leader && in.kind != engine::sequencer && in.random.chance(0.3)) {
    require_transfer(in, *in.voters().front());
  } else if (!keeps_leader) {
    restart_leader(in);
  }
  limit_links(0);
  in.insist("a long record does not arrive", [&in] {  // on lasting slow links it may only begin now
    in.check.excuse_pause();
    return in.users.ordered ? "its call has not ended" : "";
  });
  if (keeps_leader && !in.is_disturbed && in.known.reigns.size() != reigns)
    fail("a long record has caused an election");
  if (keeps_leader && !in.is_disturbed && in.users.lost_sessions != lost_sessions)
    fail("a session has ended behind a long record");
  in.users.holds_session = in.users.has_short_sessions;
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
  in.made.strained_until = std::max(in.made.strained_until, in.now() + 30s);
  in.check.excuse_delays(in.now() + 20s);  // a timer's record needs room too
  in.users.ordered = burst{12, 60'000, 0s, 10s};
  in.pass(3s + up_to(in.random, 5s));
  for (const machine* each : in.members()) {
    if (each->leads() && each->status().trouble.starts_with("No space")) in.run.cover("a leader keeps its reserve");
  }
  if (in.random.chance(0.5)) restart_leader(in);
  if (in.kind == engine::raft || !in.is_disturbed) (void)in.audit();  // a member that was down has kept no reserve
  for (machine* each : in.members()) each->host.storage.set_capacity(UINT64_MAX);
}

inline epoch_t highest_term(site& in) {
  epoch_t highest = 0;
  for (const machine* each : in.members()) highest = std::max(highest, each->is_up() ? each->view().term : 0);
  return highest;
}

/// Requires progress in proportion to the slowest resource.
inline void measure_burst(site& in) {
  await_burst(in);
  in.pass(std::max(in.clients_back_at - in.now(), duration(0)));
  in.pass(5s);  // an earlier fault may still cause an election, or end a session
  in.await_health();
  sim::network_options& links = in.run.in().net().options;
  const sim::network_options before = links;
  const epoch_t term = highest_term(in);
  const std::uint64_t lost_sessions = in.users.lost_sessions;
  draw_links(in, 300ms);
  const duration sync = draw_sync_time(in, 20ms);
  in.set_sync_time(sync);
  const burst drawn = draw_burst(in);
  in.users.ordered = drawn;
  await_burst(in);
  if (!in.is_disturbed) {
    // A write crosses the client's link and then the members'. A new segment or a snapshot takes several syncs.
    const int syncs = drawn.bytes == 0 && in.kind == engine::raft ? 2 : 8;
    const duration each = time_on_link(in, drawn.bytes + 200) + drawn.cost + syncs * (sync + 1ms);
    // docs/load.md: the leader's window takes a while to tell a longer round trip from a queue.
    const duration learning = 2 * (links.latency - before.latency) + syncs * sync > 200ms ? 7s : 0s;
    const duration allowed = 2 * (drawn.count + 1) * each + 10 * (4 * links.latency + 4 * sync) + 1s + learning;
    const burst_outcome& got = in.users.last_burst;
    if (highest_term(in) != term) fail("a burst has caused an election");
    if (in.users.lost_sessions != lost_sessions) fail("a burst has cost another client its session");
    if (got.ok != drawn.count) fail("only " + std::to_string(got.ok) + " writes of a burst have succeeded");
    if (got.took > allowed && in.with.snapshot_time == 0s)
      fail("a burst took " + in_words(got.took) + ", of " + in_words(allowed) + " allowed");
  }
  links = before;
  in.set_sync_time(in.lasting_sync);
}

}  // namespace lockstep::scenarios::lifetime_scenario
