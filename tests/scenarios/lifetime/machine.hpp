// A machine of `lifetime`, with its build, its options, and what was done to its disk.
#pragma once

#include "durable_state.hpp"
#include "lineage.hpp"

#include "lockstep/shipping/lineage.hpp"

namespace lockstep::scenarios::lifetime_scenario {

inline constexpr const char* cluster_name = "office";
inline constexpr const char* data_directory = "/data";
inline constexpr node_id machine_count = 7;

inline std::string address_of(node_id id, bool has_moved) {
  return "n" + std::to_string(id) + (has_moved ? ":2" : ":1");
}

/// The same on all machines.
struct settings {
  engine kind = engine::raft;
  raft::node_options node;             ///< the other engines take its `log` and `checks`
  compaction_options snapshots;        ///< outside Raft
  std::uint64_t checkpoint_after = 0;  ///< of the sequencer; 0: its default
  raft::member_options member;
  server_options server;
  bool is_on_disk = false;
  duration snapshot_time{};
};

class machine final : public life::machine, clerk {
 public:
  /// What was done to the present disk.
  struct disk_past {
    bool is_used = false;
    bool is_damaged = false;
    bool hides_damage = false;  ///< a bit has flipped, and the member may not know that yet
    bool may_refuse = false;    ///< the manual lets the member refuse this directory for good
    bool has_refused = false;
    bool has_old_watermark = false;  ///< it has lost power since the member's last start
    unsigned sealed_version = 0;     ///< the operator has seen a snapshot of this version
    duration sealed_at{};
    unsigned restored_version = 0;  ///< of the last snapshot that the member has loaded
  };
  /// Under shipping: the last claim in its log, which has the rule by which it would count.
  struct last_claim : shipping::claim {
    bool is_confirmed = true;
    bool has_met_group = false;   ///< since its start: it follows, or has learned that it does not count
    bool breaks_promise = false;  ///< it follows a leader of an earlier epoch than it has promised
    bool is_of_log = true;        ///< false: of the state, which is being replaced
    bool counts = true;           ///< false: the seat of its name may be that of an earlier directory

    [[nodiscard]] std::size_t min_followers() const { return rule ? rule->now.min_followers : 0; }
  };
  struct observer {
    std::function<void(machine&)> opened;  ///< called just before is_up() becomes true
    std::function<void(machine&, const entry&, const raft::context&)> applied;
    std::function<void(machine&, const entry*)> restored;
    std::function<void(machine&, raft::session_id)> ended;
    std::function<void(unsigned version)> upgraded;
    std::function<void(node_id)> reads;
  };

  machine(sim::simulation& run, const settings& with, const observer& told, node_id its_id)
      : life::machine(run, its_id, "n" + std::to_string(its_id), address_of(its_id, false), data_directory),
        durable(host.storage, with.kind, data_directory),
        settings_(with),
        observer_(told) {
    program = [this](sim::env& on) { return run_build(on); };
  }

  build code;
  rule its_rule;
  bool lowers_min_followers = false;
  database stored;
  disk_past past;
  durable_state durable;
  std::function<void(const sim::op&)> bad_sector;
  std::uint64_t newest_reign = 0;
  duration up_since{};
  position returns_with;  ///< under shipping: the end of its log at that time

  /// @pre is_up()
  [[nodiscard]] office& state() const { return *state_; }
  /// That of a member that is down is the last one that was seen.
  [[nodiscard]] const last_claim& claim() {
    if (is_up() && read_claim_) claim_ = read_claim_();
    return claim_;
  }
  /// Call it after the scenario has changed the member's files.
  void forget_claim() { claim_ = {}; }
  [[nodiscard]] bool acknowledges_alone() {
    return settings_.kind == engine::shipping ? claim().min_followers() == 0
                                              : its_rule.acknowledges_alone(settings_.kind);
  }
  /// Whether its log may have more than `durable` finds.
  [[nodiscard]] bool is_obscured() { return past.hides_damage || (past.is_damaged && durable.is_corrupt()); }
  [[nodiscard]] bool has_moved() const { return where != address_of(id, false); }
  [[nodiscard]] file_copies copy() const { return life::copy_of(host, data_directory); }

  void note_power_loss() override {
    stored.committed = stored.durable;
    past.has_old_watermark = true;
    if (host.in().elapsed() < past.sealed_at + 500ms) past.sealed_version = 0;  // the marker follows the snapshot
  }
  void wipe() override {
    life::machine::wipe();
    bad_sector = nullptr;
    stored = {};
    past = {};
    if (settings_.kind == engine::raft) listed.clear();
  }

 private:
  // lifetime_programs.cpp
  awaitable<void> run_build(sim::env& on);
  template <template <class...> class Engine>
  awaitable<void> run_under(sim::env& on);
  template <class Service>
  awaitable<void> run_member(sim::env& on);

  // The cancellation may come in the same moment as the timer. Outside Raft a member looks at its role by the clock.
  awaitable<void> lead(sim::env& on) const {
    for (int deposed_for = 0;; deposed_for = leads() ? 0 : deposed_for + 1) {
      co_await sleep_for(on, 100ms);
      if (deposed_for == (settings_.kind == engine::raft ? 1 : 5))
        fail("a deposed leader goes on with the leader's work");
    }
  }

  void has_applied(const entry& made, const raft::context& now) override { observer_.applied(*this, made, now); }
  void has_restored(const entry* newest) override {
    past.restored_version = state_->read(look{0}).version;
    observer_.restored(*this, newest);
  }
  void has_upgraded() override { observer_.upgraded(state_->read(look{0}).version); }
  void has_ended(raft::session_id gone) override { observer_.ended(*this, gone); }
  void sign(page& answer) const override {
    observer_.reads(id);
    answer.served_by = id;
    answer.reign = newest_reign;
  }

  const settings& settings_;
  const observer& observer_;
  office* state_ = nullptr;
  std::function<last_claim()> read_claim_;
  last_claim claim_;
};

}  // namespace lockstep::scenarios::lifetime_scenario
