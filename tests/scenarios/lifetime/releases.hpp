// The procedures of `lifetime` that restart the members, with the same build or another. See docs/changing.md.
#pragma once

#include "site.hpp"

namespace lockstep::scenarios::lifetime_scenario {

/// A full disk may have put one off. Outside Raft the log before it must be gone too.
inline void await_upgrade_snapshots(site& in) {
  for (machine* each : in.members()) {
    in.insist(each->host.name + " has no snapshot of the last upgrade", [&]() -> std::string {
      if (!each->is_up()) return each->last_trouble + " (it is down)";
      if (each->state().read(look()).version < in.agreed) return "it has not applied it";
      const index_t newest = in.kind == engine::raft ? each->status().snapshot : each->member().log().base().index;
      if (newest != 0 && each->past.restored_version == in.agreed) return {};  // it has restarted since
      return newest >= in.upgrades[in.agreed] ? "" : "it has one of record " + std::to_string(newest);
    });
    each->past.sealed_version = in.agreed;
    each->past.sealed_at = in.now();
  }
}

inline void fill_disk_briefly(site& in, machine& it) {
  const duration lasts = up_to(in.random, 4s);
  in.tell(it, "has a full disk for " + in_words(lasts));
  in.check.excuse_delays(in.run.in().elapsed() + lasts);
  it.host.storage.set_capacity(it.host.storage.used());
  in.pass(lasts);
  it.host.storage.set_capacity(UINT64_MAX);
  if (in.random.chance(0.4)) in.restart(it);
}

inline void install(site& in, const site::machines& on, build code) {
  in.last_image.reset();
  if (in.agreed != 0 && code.version > in.agreed) await_upgrade_snapshots(in);
  for (machine* each : on) {
    in.stop(*each);
    each->code = code;
    in.dawdle(1s);
    in.start(*each);
    if (each == on.back() && in.random.chance(0.15)) fill_disk_briefly(in, *in.members().front());
    in.await_health();
  }
}

inline site::machines some_members(site& in) {
  site::machines some = in.members();
  some.resize(in.random.between(1, some.size() - 1));
  return some;
}

inline void finish_upgrade(site& in) {
  const auto is_behind = [&in](const machine& it) { return in.member_ids.contains(it.id) && it.code != in.current; };
  install(in, in.those(is_behind), in.current);
  in.insist("the upgrade does not take effect", [&in] {
    return in.audit().version == in.current.version ? "" : "the group has version " + std::to_string(in.agreed);
  });
  in.await_health();
  if (in.random.chance(0.7)) await_upgrade_snapshots(in);
}

inline void upgrade(site& in) {
  if (in.agreed == in.current.version) {
    ++in.current.version;
    if (in.member_ids.size() > 1 && in.slips("halfway")) return install(in, some_members(in), in.current);
  }
  finish_upgrade(in);
}

inline void upgrade_and_roll_back(site& in) {
  const site::machines some = some_members(in);
  install(in, some, {in.current.version + 1, in.current.oldest, in.current.is_guarded});
  in.dawdle(3s);
  install(in, some, in.current);
}

inline void take_snapshots(site& in) {
  in.await_health();
  const index_t wanted = in.leader()->view().applied;
  for (machine* each : in.members()) {
    const auto is_taken = std::make_shared<bool>();
    in.insist(each->host.name + " takes no snapshot", [&]() -> std::string {
      if (*is_taken) return {};
      if (!each->is_up()) return each->last_trouble + " (it is down)";
      const replicated::member_view now = each->view();
      if (now.not_ready.empty() && now.applied >= wanted)
        each->request_snapshot([is_taken](error_code failed) { *is_taken = *is_taken || !failed; });
      return now.not_ready.empty() ? "it is ready" : now.not_ready;
    });
  }
}

inline void remove_old_code(site& in) {
  if (in.current.oldest == in.current.version) ++in.current.version;
  finish_upgrade(in);
  if (in.kind != engine::raft) await_upgrade_snapshots(in);
  take_snapshots(in);
  in.current.oldest = in.current.version;
  install(in, in.members(), in.current);
}

/// The member must stop instead of computing anything with it.
inline void start_old_build(site& in) {
  machine& it = *in.members().front();
  in.stop(it);
  const build right = std::exchange(it.code, {in.agreed - 1, 0});
  in.start(it);
  in.dawdle(4s);
  in.stop(it);
  it.code = right;
  in.start(it);
}

}  // namespace lockstep::scenarios::lifetime_scenario
