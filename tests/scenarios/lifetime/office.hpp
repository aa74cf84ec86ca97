// The service of `lifetime`, in three releases: a journal with a running total, locks and alarms.
#pragma once

#include "scenarios.hpp"

#include "lockstep/base/checksum.hpp"
#include "lockstep/raft/service.hpp"

#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::scenarios::lifetime_scenario {

/// The only write. Its answer, and the change that it publishes, is its entry.
struct enter {
  std::uint64_t id = 0;
  std::string memo;
  duration lease{};  ///< not 0: also asks for the lock lock_of(id)
  duration alarm{};  ///< not 0: also sets an alarm
  duration cost{};   ///< the processor time that it takes to apply
};

struct entry {
  std::uint64_t place = 0;  ///< in the journal, from 1
  std::uint64_t id = 0;
  std::uint64_t amount = 0;
  std::uint64_t total = 0;
  unsigned version = 0;
  raft::log_time time{};
  bool has_lock = false;
  friend bool operator==(const entry&, const entry&) = default;
};

struct look {
  std::uint64_t most = 1;
};
struct page {
  std::vector<entry> newest;
  std::map<std::uint64_t, raft::log_time> alarms;  ///< those that have not rung, by the ids of their writes
  unsigned version = 0;
};

/// A program that an operator installs.
struct build {
  unsigned version = 0;
  unsigned oldest = 0;  ///< it no longer has the code of earlier versions
  /// It declares `oldest`, and its migration tests both ends. Otherwise it relies on never replaying an upgrade.
  bool is_guarded = false;
  bool is_broken = false;  ///< it fails at each write
  friend bool operator==(const build&, const build&) = default;
};
inline constexpr unsigned last_version = 2;

inline std::uint64_t amount_of(const enter& it) { return xxh3_64(as_bytes(it.memo)) % 1'000'000; }
inline std::uint64_t lock_of(std::uint64_t id) { return id % 5; }
inline std::uint64_t fee_in(unsigned version) { return version; }
inline std::uint64_t migrated(std::uint64_t total, unsigned from, unsigned to) {
  for (; from < to; ++from) total *= 10;
  return total;
}

struct books {
  std::vector<entry> journal;
  std::uint64_t total = 0;
  unsigned version = 0;
  index_t upgraded_at = 0;
  std::map<std::uint64_t, raft::log_time> locked_until;
  std::map<std::uint64_t, raft::log_time> alarms;
  bool has_drifted = false;  ///< no answer shows it
};

/// Holds a state on disk. A power loss takes what is committed and not durable.
struct database {
  struct content {
    books all;
    std::string mark;
  };
  content committed;
  content durable;
};

class office {
 public:
  using change = entry;

  /// @param disk  null for a state in memory.
  /// @param sealed  the member has had a snapshot of this version.
  office(sim::env& on, build code, database* disk, unsigned sealed)
      : env_(on), code_(code), disk_(disk), sealed_(sealed) {
    if (disk_) all_ = disk_->committed.all;
  }

  entry apply(const enter& it, const raft::context& now, raft::publisher<entry>& out) {
    if (code_.is_broken) throw std::runtime_error("a broken build");
    sim::compute(it.cost);
    all_.total += amount_of(it) + fee_in(std::max(now.version, code_.oldest));
    raft::log_time& until = all_.locked_until[lock_of(it.id)];
    const bool gets_lock = it.lease != 0s && until <= now.time;
    if (gets_lock) until = now.time + it.lease;
    if (it.alarm != 0s) all_.alarms[it.id] = now.time + it.alarm;
    const entry made{all_.journal.size() + 1, it.id, amount_of(it), all_.total, now.version, now.time, gets_lock};
    all_.journal.push_back(made);
    out.publish(made);
    return made;
  }

  std::function<void(raft::session_id)> on_session_end;
  void session_ended(raft::session_id gone, const raft::context&) const {
    if (on_session_end) on_session_end(gone);
  }

  [[nodiscard]] page read(const look& it) const {
    const auto count = static_cast<std::ptrdiff_t>(std::min<std::uint64_t>(it.most, all_.journal.size()));
    return {{all_.journal.end() - count, all_.journal.end()}, all_.alarms, all_.version};
  }

  void upgraded(unsigned from, const raft::context& now) {
    if (from < sealed_) throw std::logic_error("this member replays an upgrade that its snapshot had covered");
    all_.total = migrated(all_.total, from, code_.is_guarded ? now.version : code_.version);
    all_.version = now.version;
    all_.upgraded_at = now.at.index;
  }
  [[nodiscard]] index_t last_upgrade() const { return all_.upgraded_at; }

  [[nodiscard]] std::optional<raft::log_time> next_deadline() const {
    std::optional<raft::log_time> first;
    for (const auto& [id, due] : all_.alarms) first = std::min(due, first.value_or(due));
    return first;
  }
  void on_deadline(const raft::context& now) {
    std::erase_if(all_.alarms, [&now](const auto& each) { return each.second <= now.time; });
  }

  awaitable<void> snapshot(raft::snapshot_sink& to) const { return raft::write_snapshot(to, all_); }
  awaitable<void> restore(raft::snapshot_source& from) { all_ = co_await raft::read_snapshot<books>(from); }

  [[nodiscard]] std::optional<std::string> stored() const {
    return disk_ ? std::optional(disk_->committed.mark) : std::nullopt;
  }
  void commit(std::string_view mark) {
    disk_->committed.all = all_;
    disk_->committed.mark = mark;
  }
  awaitable<void> sync() {
    if (!disk_) co_return;
    database::content syncing = disk_->committed;
    co_await sleep_for(env_, 5ms);
    disk_->durable = std::move(syncing);
  }

  /// Makes this copy differ from the others, as a nondeterministic apply() would.
  void drift() { all_.has_drifted = true; }

 private:
  sim::env& env_;
  build code_;
  database* disk_;
  unsigned sealed_;
  books all_;
};

template <unsigned Version, unsigned Oldest>
struct office_in : office {
  using office::office;
  static constexpr unsigned version = Version;
  static constexpr unsigned oldest_version = Oldest;
};
template <unsigned Version, unsigned Oldest = 0>
using release = raft::service<office_in<Version, Oldest>, enter, look>;

/// The clients are never upgraded.
using office_client = release<0>::client<sim::env>;

}  // namespace lockstep::scenarios::lifetime_scenario
