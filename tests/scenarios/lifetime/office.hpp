// The service of `lifetime`, in three releases: a journal with a running total, locks and alarms.
#pragma once

#include "scenarios.hpp"

#include "lockstep/base/checksum.hpp"
#include "lockstep/raft/service.hpp"
#include "lockstep/sim/detail/life/steps.hpp"

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::scenarios::lifetime_scenario {

namespace life = sim::detail::life;
using life::address_list, life::blow, life::engine, life::fail, life::file_copies, life::in_words, life::rule,
    life::shuffled, life::up_to;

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
  index_t index = 0;
  raft::session_id session = 0;
  std::uint64_t before = 0;  ///< the chain of the previous entry
  std::uint64_t chain = 0;   ///< names this entry and all before it
  friend bool operator==(const entry&, const entry&) = default;
};

struct look {
  std::uint64_t most = 1;
};
struct page {
  std::vector<entry> newest;
  std::map<std::uint64_t, raft::log_time> alarms;  ///< those that have not rung, by the ids of their writes
  unsigned version = 0;
  node_id served_by = 0;
  std::uint64_t reign = 0;  ///< the number of that member's newest reign, if it has had one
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

/// Lets the scenario watch a member's state.
class clerk {
 public:
  virtual void has_applied(const entry& made, const raft::context& now) = 0;
  /// The state was replaced. @param newest  its last entry, if any.
  virtual void has_restored(const entry* newest) = 0;
  virtual void has_upgraded() = 0;
  virtual void has_ended(raft::session_id gone) = 0;
  virtual void sign(page& answer) const = 0;

 protected:
  ~clerk() = default;
};

class office {
 public:
  using change = entry;

  /// @param disk  null for a state in memory.
  /// @param sealed  the member has had a snapshot of this version.
  office(sim::env& on, clerk& watched_by, build code, database* disk, unsigned sealed)
      : env_(on), clerk_(watched_by), code_(code), disk_(disk), sealed_(sealed) {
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
    entry made{all_.journal.size() + 1, it.id, amount_of(it), all_.total, now.version, now.time, gets_lock};
    made.index = now.at.index;
    made.session = now.session;
    made.before = all_.journal.empty() ? 0 : all_.journal.back().chain;
    made.chain = xxh3_64(value_bytes(std::tuple(made.before, made.id, made.index, made.time)).view());
    all_.journal.push_back(made);
    clerk_.has_applied(made, now);
    out.publish(made);
    return made;
  }

  void session_ended(raft::session_id gone, const raft::context&) const { clerk_.has_ended(gone); }

  [[nodiscard]] page read(const look& it) const {
    const auto count = static_cast<std::ptrdiff_t>(std::min<std::uint64_t>(it.most, all_.journal.size()));
    page answer{{all_.journal.end() - count, all_.journal.end()}, all_.alarms, all_.version};
    clerk_.sign(answer);
    return answer;
  }

  void upgraded(unsigned from, const raft::context& now) {
    if (from < sealed_) throw std::logic_error("this member replays an upgrade that its snapshot had covered");
    all_.total = migrated(all_.total, from, code_.is_guarded ? now.version : code_.version);
    all_.version = now.version;
    clerk_.has_upgraded();
  }

  [[nodiscard]] std::optional<raft::log_time> next_deadline() const {
    std::optional<raft::log_time> first;
    for (const auto& [id, due] : all_.alarms) first = std::min(due, first.value_or(due));
    return first;
  }
  void on_deadline(const raft::context& now) {
    std::erase_if(all_.alarms, [&now](const auto& each) { return each.second <= now.time; });
  }

  duration snapshot_time{};
  awaitable<void> snapshot(raft::snapshot_sink& to) const { return write_slowly(raft::write_snapshot(to, all_)); }
  awaitable<void> restore(raft::snapshot_source& from) {
    all_ = co_await raft::read_snapshot<books>(from);
    clerk_.has_restored(all_.journal.empty() ? nullptr : &all_.journal.back());
  }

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
  awaitable<void> write_slowly(awaitable<void> writing) const {
    if (snapshot_time != 0s) co_await sleep_for(env_, snapshot_time);
    co_await std::move(writing);
  }

  sim::env& env_;
  clerk& clerk_;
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

/// The clients are never upgraded, and do not know the engine.
using office_client = raft::service<office_in<0, 0>, enter, look>::client<sim::env>;

}  // namespace lockstep::scenarios::lifetime_scenario
