// A state under the sequencer through its whole life. See state_life.hpp.
#include "state_life.hpp"

namespace lockstep::scenarios {
namespace state_group {

class sequenced_life : public life<by_sequencer> {
 public:
  explicit sequenced_life(sim::simulation& run) : life(run) {
    options.ordering.checkpoint_after = 1 + random_.below(200);
    options.majority_gate = random_.chance(0.8);
    procedures_.emplace_back("emptied disk beside an absent member", [this] { lose_disk_beside_absent_member(); });
    procedures_.emplace_back("older disks of a majority", [this] { roll_back_majority(); });
    procedures_.emplace_back("isolated leader", [this] { isolate_leader(); });
    procedures_.emplace_back("damaged record", [this] { damage_record(); });
    procedures_.emplace_back("other guarantees", [this] { start_with_other_guarantees(); });
  }

 private:
  [[nodiscard]] node_id leader() const override {
    for (node_id id = 1; id <= 3; ++id) {
      if (at(id) && at(id)->member->node().status().leader == id) return id;
    }
    return 0;
  }
  [[nodiscard]] bool acknowledges_alone() const override { return !options.quorum_acks; }
  void during_stall(node_id /*of*/) override { run_.require(takes_writes(15s), "one stalled disk stops the group"); }

  void has_settled() override { epochs_.push_back(node(1).core().epoch()); }

  // strain() settles before and after its burst. The group must then also replace its leader on those links.
  void grow_old() override {
    if (!random_.chance(0.3)) return;
    run_.cover("strain");
    strain();
    run_.require(epochs_.back() == epochs_[epochs_.size() - 2], "there was an election without a fault");
    const node_id old = leader();
    padding = 2000;
    begin_writes(any_but(old), 40, duration::max());
    pass_up_to(1s);
    machine(old).crash();
    run_.require(comes_true([&] { return calls.use_count() == 1; }, 25s), "a burst delays the change of leader");
    padding = 0;
    write_some();
    is_writing = false;
    start(old);
    run_.require(comes_true([&] { return agrees(); }, 300s), "a slow member does not catch up");
    settle();
  }

  sequencer::basic_node<sim::env>& node(node_id id) { return at(id)->member->node(); }
  void write_some() { run_.require(takes_writes(25s), "two complete members take no writes"); }
  std::vector<std::string> log_files_of(node_id id, std::string_view suffix) {
    std::vector<std::string> paths = machine(id).storage.files();
    std::erase_if(paths,
                  [&](const auto& each) { return !each.starts_with("/data/order/log/") || !each.ends_with(suffix); });
    return paths;
  }
  bool ends_at_start_with(node_id id, std::string_view text) {
    std::string failure;
    const auto on_end =
        std::exchange(run_.on_end, [&](sim::node& ended) { failure = ended.name + ": " + ended.failure_text(); });
    start(id);
    (void)run_.in().run_until([&] { return !failure.empty(); }, 20s);
    run_.on_end = on_end;
    machine(id).crash();
    return failure.starts_with(machine(id).name) && failure.find(text) != std::string::npos;
  }

  // The two others must wait for the only complete member. They may elect a leader for an epoch that it has used.
  void lose_disk_beside_absent_member() {
    const node_id lagging = any_or_leader(), emptied = any_but(lagging), complete = third(lagging, emptied);
    machine(lagging).crash();
    write_some();
    machine(complete).crash();
    machine(emptied).crash();
    machine(emptied).storage = sim::disk();
    start(lagging);
    start(emptied);
    run_.require(!takes_writes(15s), "an empty log has counted in a majority");
    run_.require(!is_ready(lagging) && !is_ready(emptied), "a member is ready during a takeover that cannot end");
    start(complete);
  }

  // The manual names this loss. The third member keeps the messages, until the operator gives them up.
  void roll_back_majority() {
    const node_id keeper = any_or_leader(), one = any_but(keeper), other = third(keeper, one);
    const std::set<std::uint64_t> copied = held_by({one, other});
    std::map<node_id, sim::disk> copies;
    for (const node_id id : {one, other}) copies[id] = machine(id).storage.process_crash();
    const index_t end = std::max(node(one).log().last().index, node(other).log().last().index);
    is_writing = true;
    run_.require(comes_true([&] { return node(keeper).delivered().index > end; }, 25s), "the group takes no writes");
    pass_up_to(3s);
    const index_t kept = node(keeper).log().last().index;
    for (node_id id = 1; id <= 3; ++id) machine(id).crash();
    excuse([copied, last = commands](std::uint64_t write) { return write <= last && !copied.contains(write); });
    for (auto& [id, copy] : copies) {
      machine(id).storage = std::move(copy);
      start(id);
    }
    write_some();
    const auto is_compacted = [&] {
      return std::min(node(one).log().base().index, node(other).log().base().index) > kept;
    };
    if (random_.chance(0.5) && comes_true(is_compacted, 30s)) {
      run_.cover("snapshot without delivered messages");
      for (const node_id id : {one, other}) machine(id).crash();  // the start of their epoch would show the loss
      for (const node_id id : {one, other}) start(id);
      write_some();
    }
    for (int starts = 0; starts < 2; ++starts) {
      run_.require(ends_at_start_with(keeper, "was delivered"), "a member has given up delivered messages");
    }
    machine(keeper).storage = sim::disk();
    start(keeper);
  }

  void isolate_leader() {
    const node_id old = leader();
    if (old == 0) return;
    const std::size_t saved = log_files_of(old, ".records").size();
    for (node_id id = 1; id <= 3; ++id) {
      if (id != old) run_.in().net().block(machine(old), machine(id));
    }
    write_some();
    const position last = node(old).log().last();
    for (node_id id = 1; id <= 3; ++id) {
      if (id != old) run_.in().net().unblock(machine(old), machine(id));
    }
    settle();
    const std::optional<position> now = node(old).log().position_at(last.index);
    if (node(old).log().base().index != 0 || now == last) return;
    run_.require(log_files_of(old, ".records").size() > saved, "truncated records were not saved");
  }

  // The others may compact the record meanwhile.
  void damage_record() {
    const node_id id = any();
    const index_t applied = node(id).delivered().index;
    machine(id).crash();
    write_some();
    pass_up_to(20s);
    const std::vector<std::string> segments = log_files_of(id, ".seg");
    const std::string& path = segments[random_.below(segments.size())];
    const std::uint64_t offset = log_format::segment_header_bytes + random_.below(3000);
    if (offset < machine(id).storage.bytes(path)->size()) machine(id).storage.flip_bit(path, offset);
    start(id);
    run_.require(run_.in().run_until([&] { return is_ready(id); }, 40s), "a damaged member is not repaired");
    run_.require(node(id).delivered().index >= applied, "a member is ready before it has replayed its log");
  }

  void start_with_other_guarantees() {
    const node_id id = any();
    machine(id).crash();
    const sequencer::state_options right = options;
    if (random_.chance(0.5)) {
      options.majority_gate = options.quorum_acks = false;
    } else {
      options.members.emplace(4, address("n1:4"));
    }
    run_.require(ends_at_start_with(id, "was written with"), "a directory is used with other guarantees");
    machine(id).storage.lose(random_.chance(0.5) ? "/data" : "/data/order/guarantees");
    start(id);
    write_some();
    run_.require(!comes_true([&] { return at(id) && node(id).status().role != sequencer::role::follower; }, 13s),
                 "a refused member leads");
    run_.require(at(id) && !is_ready(id), "a member with other guarantees is ready");
    machine(id).crash();
    options = right;
    start(id);
  }

  std::vector<epoch_t> epochs_;  // whenever the group has settled
};

// Without quorum_acks, a change of leader may lose a message, unless all members have it.
class hasty_life final : public sequenced_life {
 public:
  explicit hasty_life(sim::simulation& run) : sequenced_life(run) { options.quorum_acks = random_.chance(0.4); }

 private:
  void during_faults() override {
    std::set<std::uint64_t> everywhere;
    for (int looks = 0; looks < 20; ++looks) {
      pass_up_to(1s);
      for (const auto& [write, place] : acknowledged) {
        const auto has_it = [&, wanted = sent.at(write).at](node_id id) {
          if (!at(id)) return false;
          auto& log = at(id)->member->node().log();
          try {
            return wanted.index <= log.acked().index && log.position_at(wanted.index) == wanted;
          } catch (const system_error&) {
            return false;  // the member is stopping
          }
        };
        if (!everywhere.contains(write) && has_it(1) && has_it(2) && has_it(3)) everywhere.insert(write);
      }
    }
    if (!options.quorum_acks) excuse([everywhere](std::uint64_t write) { return !everywhere.contains(write); });
  }
};

}  // namespace state_group

sim::scenario ordered_state() {
  return {"sequencer_state", "a state under the sequencer through faults, also without a majority",
          &state_group::live<state_group::hasty_life, true>};
}
sim::scenario sequencer_lifetime() {
  return {"lifetime_sequencer", "a state under the sequencer through faults and replaced disks",
          &state_group::live<state_group::sequenced_life>};
}

}  // namespace lockstep::scenarios
