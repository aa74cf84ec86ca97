// The procedures of `lifetime` in which members keep their ids, and get empty, older, foreign or stalled disks.
#pragma once

#include "disasters.hpp"

namespace lockstep::scenarios::lifetime_scenario {

inline bool is_ready(const machine& it) { return it.is_up() && it.view().not_ready.empty(); }

inline image image_of(const machine& it) { return {it.id, it.copy(), it.stored, it.member().log().last()}; }

/// @param cannot_know  see promises::will_change_disk().
inline void set_back(site& in, machine& it, const image& old, bool cannot_know) {
  in.tell(it, "is set back to its copy");
  in.will_change_disk(it, cannot_know);
  it.put(data_directory, old.files);
  it.stored = old.stored;
  it.past.sealed_version = 0;
}

/// As many members fall behind as may, and are reachable again when this returns.
inline void leave_laggards(site& in) {
  if (in.random.chance(0.4)) return;
  in.users.may_write = true;
  const duration lag = up_to(in.random, 5s);
  life::hold_back(in, lag);
  in.pass(lag);
}

/// Ends the faults, and waits until the other members know of each other. A deposed leader has then stepped down,
/// unless it needs followers: an emptied member must not count for that one.
inline void reach_others(site& in, const machine& but) {
  in.calm();
  in.insist("the members do not meet", [&]() -> std::string {
    std::set<epoch_t> terms;
    for (const machine* each : in.members()) {
      if (each == &but || !each->is_on()) continue;
      if (!each->is_up()) return each->host.name + " is down: " + each->last_trouble;
      terms.insert(each->view().term);
    }
    return terms.size() > 1 && (in.kind != engine::shipping || in.acknowledges_alone()) ? "the terms differ" : "";
  });
}

/// Some members then catch up slowly, which the next procedure does not wait for.
inline void start_beside_others(site& in, machine& it) {
  in.start(it);
  if (in.random.chance(0.6)) {
    for (machine* each : in.members()) {
      if (!each->leads() && in.random.chance(0.7)) in.enemy.strike(*each, blow::slow_links, 3s + up_to(in.random, 20s));
    }
  }
  in.pass(1s);
}

/// The sequencer with its gate needs no other member at that moment.
inline void empty_disk(site& in) {
  leave_laggards(in);
  machine& it = in.any_or_leader();
  in.stop(it);
  in.wipe(it);
  if (in.kind == engine::sequencer && in.wanted.majority_gate) {
    in.dawdle(3s);
    return in.start(it);
  }
  reach_others(in, it);
  if (in.kind == engine::shipping || in.wanted.quorum_acks) return start_beside_others(in, it);
  in.start(it);
  in.await_health();  // on its own it would found a second group
}

/// The member has forgotten acknowledgements, and cannot know that. So no fault may happen until it has caught up; or,
/// if a leader needs its followers, until it has met the others.
inline void start_older_copy(site& in) {
  if (!in.last_image) in.last_image = image_of(in.any_or_leader());
  const image old = *in.last_image;
  in.dawdle(5s);
  in.secure();
  if (in.kind != engine::raft) leave_laggards(in);
  machine& it = in.at(old.of);
  in.stop(it);
  reach_others(in, it);
  if (in.kind != engine::shipping) in.pass(3 * in.with.node.core.election_timeout);
  const auto has_more = [&](const machine& other) {
    return &other != &it && other.is_up() && other.member().log().acked().index > old.last.index;
  };
  if (in.acknowledges_alone() && in.those(has_more).empty()) return in.start(it);  // no member could tell of the loss
  const bool is_hasty = in.kind == engine::shipping && !in.acknowledges_alone();
  set_back(in, it, old, /*cannot_know=*/!is_hasty);
  if (is_hasty) {
    start_beside_others(in, it);
    const auto has_met = [&it] { return it.is_up() && (it.leads() || it.claim().has_met_group); };
    return in.insist("a member on an older copy meets no other", [&] { return has_met() ? "" : "it is alone"; });
  }
  in.start(it);
  in.await_health();
  in.last_image = image_of(in.any_or_leader());
}

/// The member must stop with this text, or with any if that is empty. It is down afterwards.
inline void require_refusal(site& in, machine& it, const std::string& text, const std::string& otherwise) {
  it.past.may_refuse = true;
  it.past.has_refused = false;
  in.start_as_it_is(it);
  const bool has_refused = in.run.in().run_until([&it] { return it.past.has_refused; }, 20s);
  if (!has_refused || it.last_trouble.find(text) == std::string::npos) in.give_up(otherwise);
  it.kill();
  it.past.may_refuse = it.past.has_refused = false;
}

inline void swap_disks(site& in) {
  in.calm();
  const site::machines all = in.members();
  machine& it = *all.front();
  it.kill();
  in.tell(it, "gets the disk of " + all.back()->host.name);
  it.host.storage.settle();
  const file_copies own = it.copy();
  in.will_change_disk(it);
  it.put(data_directory, all.back()->copy());
  require_refusal(in, it, "", "a member runs on the directory of another");
  in.will_change_disk(it);
  it.put(data_directory, own);
  in.start(it);
}

inline void stall_disk(site& in) {
  in.calm();
  machine& it = in.any_or_leader();
  in.users.may_write = true;
  in.enemy.strike(it, blow::stalled_disk, 30s);
  in.check.excuse_delays(in.now() + 35s);
  in.check.excuse_transfer(35s);
  for (int looks = 0; is_ready(it); ++looks) {
    if (looks == 200) in.give_up("a member with a stalled disk is ready");
    in.pass(100ms);
  }
  const std::uint64_t before = in.check.length();
  const bool goes_on = in.kind != engine::shipping && in.voter_ids.size() >= 3 && in.deciders() > 1;
  if (goes_on && !in.run.in().run_until([&] { return in.check.length() > before + 2; }, 18s))
    in.give_up("one stalled disk stops the group");
  in.pass(std::max(it.troubled_until - in.now(), duration(0)));
}

/// No client could connect to it, so it must not stay the leader where the engine elects one.
inline void expire_certificate(site& in) {
  in.calm();
  machine& it = in.any_or_leader();
  in.users.may_write = true;
  it.host.certificate_has_expired = true;
  in.tell(it, "has an expired certificate");
  if (is_ready(it)) fail("a member with an expired certificate is ready");
  const bool can_hand_over = in.kind != engine::shipping && in.voter_ids.size() >= 3;
  if (can_hand_over && !in.run.in().run_until([&it] { return !it.leads(); }, 15s))
    in.give_up("a leader with an expired certificate does not hand over");
  in.dawdle(5s);
  it.host.certificate_has_expired = false;
}

inline std::optional<spot> draw_record(site& in, const machine& it) {
  for (int draws = 0; draws != 8; ++draws) {
    const std::optional<spot> at = draw_spot(in, it, /*only_data=*/true);
    if (at && at->offset >= log_format::segment_header_bytes) return at;
  }
  return std::nullopt;
}

/// The member fetches the record, and has replayed its log before it is ready. After a power loss the record is not
/// from the last second, in which damage may pass for a torn tail.
inline void damage_record(site& in) {
  in.calm();
  machine& it = draw_victim(in, in.members());
  const index_t applied = it.view().applied;
  const bool loses_power = in.kind == engine::raft || in.random.chance(0.5);
  std::optional<spot> at = loses_power ? draw_record(in, it) : std::nullopt;
  in.pass(loses_power ? 2s : 1s);
  const bool has_led = it.leads();
  loses_power ? it.cut_power(in.random()) : it.kill();
  it.host.storage.settle();
  in.users.may_write = true;
  in.dawdle(20s);
  if (!loses_power) at = draw_record(in, it);
  if (at && it.host.storage.exists(at->path) && at->offset < it.host.storage.bytes(at->path)->size()) {
    in.tell(it, "has a flipped bit in " + at->text());
    in.will_change_disk(it);
    it.past.hides_damage = true;
    it.host.storage.flip_bit(at->path, at->offset);
  }
  in.start(it);
  const bool is_repaired = in.run.in().run_until([&it] { return is_ready(it); }, 40s);
  if (!is_repaired && has_led && in.kind == engine::shipping) {  // a leader fetches no snapshot
    it.kill();
    in.insist("no follower takes over", [&in] { return in.transfer(*in.members().front()); });
    if (in.acknowledges_alone()) in.wipe(it);  // it may have the only copy
    return in.start(it);
  }
  if (!is_repaired) in.give_up("a damaged member is not repaired");
  if (loses_power || in.acknowledges_alone()) return;  // the member may not know how far its log was committed
  if (it.view().applied < applied) fail("a member is ready before it has replayed its log");
}

/// Outside Raft: a bit of a running follower flips, or one of its sectors turns bad.
inline void damage_while_running(site& in) {
  machine& it = draw_victim(
      in, in.those([&in](const machine& each) { return in.member_ids.contains(each.id) && !each.leads(); }));
  if (const std::optional<spot> at = draw_spot(in, it, /*only_data=*/true)) damage_file(in, it, *at);
  in.dawdle(10s);
  in.secure();
}

// --- losses that the manual names

/// The operator begins the new history, since no member can tell that records are lost.
inline void announce_loss(site& in, const applied_write* promised) {
  in.await_health();
  in.insist("no history begins", [&in] {
    return in.leader() ? in.transfer(*in.leader(), /*forces=*/true) : std::string("no member leads");
  });
  admit_clients(in, promised);
}

/// Reads the group's last write, and so judges what earlier steps have lost.
inline const applied_write* read_last_write(site& in) {
  const page now = in.audit();
  return now.newest.empty() ? nullptr : in.known.find(now.newest.back().chain);
}

inline void restore_all_copies(site& in) {
  in.calm();
  const applied_write* const promised = read_last_write(in);
  site::machines all = in.members();
  std::swap(*std::find(all.begin(), all.end(), in.leader()), all.back());
  std::vector<image> copies;
  for (machine* each : all) {
    in.await_health();
    copies.push_back(image_of(*each));
    in.dawdle(2s);
  }
  in.dawdle(5s);
  close_site(in);
  for (const image& each : copies) set_back(in, in.at(each.of), each, /*cannot_know=*/true);
  for (machine* each : all) in.start(*each);
  announce_loss(in, promised);
}

/// The sequencer goes on once all members answer. The writes that only the lost disks had are gone.
inline void lose_majority(site& in) {
  leave_laggards(in);
  site::machines lost = in.members();
  if (in.random.chance(0.7)) {
    const auto lags = [](const machine* one, const machine* other) {
      return (one->is_up() ? one->view().applied : 0) < (other->is_up() ? other->view().applied : 0);
    };
    std::swap(*std::min_element(lost.begin(), lost.end(), lags), lost.back());
  }
  lost.resize(lost.size() / 2 + 1);
  for (machine* each : in.members()) each->kill();
  const bool is_announced = in.random.chance(0.2);
  in.calm();
  for (machine* each : lost) in.wipe(*each);
  in.made.note_orphans();
  const applied_write* promised = in.check.now().newest;
  while (promised && (promised->is_orphan || promised->is_exposed)) promised = promised->parent;
  if (is_announced) close_site(in);
  // docs/sequencer.md: empty members wait only 5 s for an intact one, and a replay may take longer.
  const site::machines intact = in.those([&](const machine& it) {
    return in.member_ids.contains(it.id) && std::find(lost.begin(), lost.end(), &it) == lost.end();
  });
  for (machine* each : intact) in.start(*each);
  in.pass(100ms);
  const auto replays = [&in](const machine* it) { return it->is_up() && in.replays(*it); };
  (void)in.run.in().run_until([&] { return std::none_of(intact.begin(), intact.end(), replays); }, 60s);
  for (machine* each : lost) in.start(*each);
  is_announced ? announce_loss(in, promised) : in.await_health();
}

/// A majority of the sequencer goes back to older copies. A member that kept its disk must not give up what it has
/// delivered, also after a restart.
inline void roll_back_majority(site& in) {
  in.calm();
  const applied_write* const promised = read_last_write(in);
  in.await_health();
  site::machines others = in.members();
  machine& keeper = *others.back();
  others.pop_back();
  std::vector<image> copies;
  for (const machine* each : others) copies.push_back(image_of(*each));
  in.await_writes(20);
  in.await_health();
  in.pass(1s);
  const index_t kept = keeper.member().log().last().index;
  close_site(in);
  in.member_ids.erase(keeper.id);
  for (const image& each : copies) set_back(in, in.at(each.of), each, /*cannot_know=*/true);
  for (machine* each : others) in.start(*each);
  announce_loss(in, promised);
  const auto is_compacted = [&](const machine* it) { return it->is_up() && it->member().log().base().index > kept; };
  if (in.run.in().run_until([&] { return std::all_of(others.begin(), others.end(), is_compacted); }, 10s)) {
    for (machine* each : others) in.restart(*each);  // the start of their epoch would show the loss
    in.await_health();
  }
  for (int starts = 0; starts != 2; ++starts)
    require_refusal(in, keeper, "was delivered", "a member has given up delivered messages");
  in.member_ids.insert(keeper.id);
  in.wipe(keeper);
  in.start(keeper);
  in.await_health();
}

}  // namespace lockstep::scenarios::lifetime_scenario
