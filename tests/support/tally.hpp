// A service with everything that an engine must carry: reads, changes, timers, sessions, and a second version.
#pragma once

#include "costly.hpp"
#include "lockstep/service.hpp"

#include <map>
#include <set>

namespace lockstep::tally {

struct add {
  std::uint64_t counter = 0;
  std::string ballast;
};
struct remind {
  std::uint64_t after_ms = 0;
};
struct look {};
/// Makes the state so large and slow that a snapshot reads it in pieces.
struct grow {};

/// `chain` is a hash of all additions so far, so it names a history.
struct added {
  std::uint64_t count = 0, total = 0, chain_before = 0, chain = 0, index = 0, session = 0, version = 0;
};
struct summary {
  std::uint64_t total = 0, reminders = 0, sessions = 0;
};

/// Version 2 has no code for the records of version 0.
template <unsigned Version>
struct state {
  static constexpr unsigned version = Version;
  static constexpr unsigned oldest_version = Version / 2;
  using change = added;

  std::map<int, std::pair<std::string, costly>> bulk;
  std::map<std::uint64_t, std::uint64_t> counts;
  std::uint64_t total = 0, chain = 0;
  std::set<std::int64_t> reminders;
  std::set<std::uint64_t> sessions;

  added apply(const add& wanted, const replicated::context& now, replicated::publisher<added>& out) {
    const std::uint64_t before = std::exchange(chain, (chain + wanted.counter + now.at.chain) * 0x9e3779b97f4a7c15);
    const added made{++counts[wanted.counter], ++total, before, chain, now.at.index, now.session, now.version};
    sessions.insert(now.session);
    out.publish(made);
    return made;
  }
  void apply(const remind& wanted, const replicated::context& now) {
    reminders.insert((now.time + std::chrono::milliseconds(wanted.after_ms)).time_since_epoch().count());
  }
  void apply(const grow&, const replicated::context&) {
    for (int key = 0; key < 2; ++key)
      bulk[key] = {std::string(replicated::detail::snapshot_piece, 'g'), {std::chrono::milliseconds(30)}};
  }
  [[nodiscard]] summary read(const look&) const { return {total, reminders.size(), sessions.size()}; }

  void session_ended(replicated::session_id gone, const replicated::context&) { sessions.erase(gone); }
  [[nodiscard]] std::optional<replicated::log_time> next_deadline() const {
    if (reminders.empty()) return std::nullopt;
    return replicated::log_time(std::chrono::nanoseconds(*reminders.begin()));
  }
  void on_deadline(const replicated::context&) { reminders.erase(reminders.begin()); }
};

template <template <class...> class Engine, unsigned Version = 0>
using service = Engine<state<Version>, add, remind, look, grow>;

}  // namespace lockstep::tally
