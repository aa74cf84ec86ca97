// The adversary of a group's life. Planned faults come at random times; these come at events of the protocol.
#pragma once

#include "lockstep/sim/detail/life/machine.hpp"

#include <array>
#include <list>

namespace lockstep::sim::detail::life {

enum class blow : std::uint8_t { power_loss, crash, isolation, pause, stalled_disk, slow_links };

/// An ambush waits for one of these, so a rare event is hit as often as a common one.
enum class protocol_event : std::uint8_t { append, promise, copy, rewrite, other_file, new_leader };

inline std::optional<protocol_event> event_of(const op& it) {
  using enum op_kind;
  const std::string& path = it.kind == rename ? it.to : it.path;
  const bool replaces = it.kind == rename || it.kind == remove || it.kind == truncate;
  if (it.kind != datasync && it.kind != pwrite && !replaces) return std::nullopt;
  if (path.ends_with("/hard_state") || path.ends_with("/role")) return protocol_event::promise;
  if (path.find("/snapshot") != std::string::npos) return protocol_event::copy;
  if (path.ends_with(".seg") && !replaces) return protocol_event::append;
  if (path.find("/log") != std::string::npos) return replaces ? std::optional(protocol_event::rewrite) : std::nullopt;
  return it.kind == rename ? std::optional(protocol_event::other_file) : std::nullopt;
}

class adversary {
 public:
  /// @param group  the machines that an ambush may strike.
  adversary(simulation& run, std::function<std::vector<machine*>()> group)
      : run_(run), random_(run.random("adversary")), group_(std::move(group)) {}

  /// Returns at once. The blow ends by itself, or with retreat().
  void strike(machine& it, blow kind, duration lasts) {
    constexpr std::array words = {"loses power",        "crashes",       "is cut off from the members", "is paused",
                                  "has a stalled disk", "has slow links"};
    run_.tell("  " + it.host.name + " " + words[static_cast<std::size_t>(kind)] + " for " + in_words(lasts));
    const duration end = run_.in().elapsed() + lasts;
    it.troubled_until = std::max(it.troubled_until, end);
    undo_at(end, begin(it, kind, end));
  }
  /// Cuts the path in one direction.
  void block(machine& from, machine& to, duration lasts) {
    run_.tell("  " + from.host.name + " does not reach " + to.host.name + " for " + in_words(lasts));
    const duration end = run_.in().elapsed() + lasts;
    for (machine* each : {&from, &to}) each->troubled_until = std::max(each->troubled_until, end);
    run_.in().net().block(from.host, to.host);
    undo_at(end, [this, &from, &to] { run_.in().net().unblock(from.host, to.host); });
  }

  /// Lies in wait for some events, for so long. Each blow then lasts up to `longest`.
  void ambush(duration window, duration longest) {
    longest_ = longest;
    ambushes_end_ = run_.in().elapsed() + window;
    awaited_ = {};
    for (std::uint64_t left = random_.between(1, 4); left != 0; --left) ++awaited_[random_.below(awaited_.size())];
  }
  void note(protocol_event happened, machine& on) {
    unsigned& count = awaited_[static_cast<std::size_t>(happened)];
    const double chance = happened == protocol_event::append ? 0.05 : 0.4;
    if (count == 0 || run_.in().elapsed() > ambushes_end_ || !random_.chance(chance)) return;
    --count;
    const duration delay = up_to(random_, random_.chance(0.7) ? 8ms : 300ms);
    run_.in().at(run_.in().elapsed() + delay, [this, happened, &on, retreats = retreats_] {
      if (retreats == retreats_) spring(happened, on);
    });
  }

  /// Ends all blows and ambushes. A sync that a stall has delayed stays late.
  void retreat() {
    ++retreats_;
    awaited_ = {};
    for (const auto& each : std::exchange(active_, {})) each();
  }

 private:
  void spring(protocol_event happened, machine& on) {
    constexpr std::array words = {"an append",       "a vote or promise", "a snapshot",
                                  "a rewritten log", "a replaced file",   "a new leader"};
    const std::string name = std::string("ambush at ") + words[static_cast<std::size_t>(happened)];
    run_.cover(name);
    run_.tell("  " + name + " of " + on.host.name);
    const std::uint64_t aim = random_.below(5);
    const blow kind = random_.chance(0.5) ? blow::power_loss : static_cast<blow>(random_.between(1, 4));
    for (machine* each : group_()) {
      const bool is_hit = aim < 3 ? each == &on : aim == 3 ? each->leads() : kind <= blow::crash || each != &on;
      if (is_hit) strike(*each, kind, up_to(random_, random_.chance(0.4) ? 20ms : longest_));
    }
  }

  std::function<void()> begin(machine& it, blow kind, duration end) {
    node& host = it.host;
    switch (kind) {
      case blow::power_loss:
      case blow::crash:
        if (!host.running()) return [] {};
        if (kind == blow::crash) {
          host.crash();
        } else {
          host.lose_power(power_cut::seeded(random_()));
          it.note_power_loss();
        }
        return [&host, lives = host.lives()] {
          if (host.lives() == lives) host.start();
        };
      case blow::pause: host.pause(); return [&host] { host.resume(); };
      case blow::stalled_disk:
        host.disk_time.stalled_until = end;
        return [&host] { host.disk_time.stalled_until = 0s; };
      case blow::isolation:
      case blow::slow_links: break;
    }
    const auto change_paths = [&net = run_.in().net(), &host, kind, all = group_(),
                               rate = random_.between(500, 8000)](bool is_over) {
      for (const machine* other : all) {
        if (&other->host == &host) continue;
        if (kind == blow::slow_links) {
          net.limit_bandwidth(other->host, host, is_over ? 0 : rate);
        } else if (is_over) {
          net.unblock(other->host, host);
          net.unblock(host, other->host);
        } else {
          net.block(other->host, host);
          net.block(host, other->host);
        }
      }
    };
    change_paths(false);
    return [change_paths] { change_paths(true); };
  }

  void undo_at(duration end, std::function<void()> undo) {
    const auto entry = active_.insert(active_.end(), std::move(undo));
    run_.in().at(end, [this, entry, retreats = retreats_] {
      if (retreats != retreats_) return;
      const std::function<void()> action = std::move(*entry);
      active_.erase(entry);
      action();
    });
  }

  simulation& run_;
  random_stream random_;
  const std::function<std::vector<machine*>()> group_;
  std::array<unsigned, 6> awaited_{};  // how many ambushes wait for each protocol_event
  duration ambushes_end_{};
  duration longest_{};
  std::list<std::function<void()>> active_;  // each ends a blow
  std::uint64_t retreats_ = 0;
};

}  // namespace lockstep::sim::detail::life
