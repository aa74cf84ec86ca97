// One node of the search: the real raft::core, a log in memory, and the driver between them.
//
// It reads and copies the core's private members, and so is compiled with -fno-access-control.
//
// Time is abstract. A clock stands still, except that a timeout lets every deadline pass, and that a vote request
// finds a follower that has not heard from its leader for long. No time then needs to be part of the state.
#pragma once

#include "../../raft/memory_log.hpp"
#include "../../support/core_cluster.hpp"

#include <memory>
#include <string>
#include <vector>

namespace lockstep::raft::search {

using core_test::require;
using core_test::rule_broken;

inline constexpr node_id node_count = 3;

/// The bytes that identify a state or a message.
struct fingerprint {
  std::string bytes;

  template <class... Values>
  void add(const Values&... values) {
    (add_one(values), ...);
  }
  void add_one(std::uint64_t number) {
    for (; number >= 128; number >>= 7) bytes += static_cast<char>(number | 128);
    bytes += static_cast<char>(number);
  }
  void add_one(const position& at) { add(at.epoch, at.index, at.chain); }
  void add_one(const configuration& members) {
    byte_buffer encoded;
    encode_configuration(encoded, members);
    add(encoded.size());
    bytes += as_text(encoded.view());
  }
};

struct packet {
  message sent;
  configuration members;  ///< of an offered snapshot
};

enum class happening : std::uint8_t {
  receive,  // `argument` names the packet
  sync,
  disconnect,  // from node `argument`
  refusal,     // of a connection, by node `argument`
  timeout,
  heartbeat,
  propose,
  read,      // when `argument` records are committed
  transfer,  // to node `argument`
  compact,
  crash,
  damage,  // a crash that also destroys the durable records after index `argument`
  remove,  // these five change the members, and concern node `argument`
  add_voter,
  add_learner,
  keep_only,
  add_all,
};

struct input {
  happening what = happening::sync;
  std::uint16_t argument = 0;
};

/// The members that a copy needs. The bindings stop compiling when the core gains one: add it here, and to identity().
inline auto state_of(core<test::memory_log>& of) {
#ifdef __clang__  // g++ checks the access of bindings despite -fno-access-control
  [[maybe_unused]] auto& [options, log, hard, stored_hard, last_index, last_term, durable, commit, matched,
                          acknowledged, known_commit, must_refill, refill_target, configurations, group, group_bytes,
                          refusal, state, now, heard_leader, election_deadline, allowed_delay, hurries_until,
                          uncommitted, config_bytes, forwarded_reads, random_state, last_change, work] = of;
#endif
  return std::tie(of.hard_, of.stored_hard_, of.last_index_, of.last_term_, of.durable_, of.commit_, of.matched_,
                  of.acknowledged_, of.known_commit_, of.must_refill_, of.refill_target_, of.configurations_, of.state_,
                  of.heard_leader_, of.election_deadline_, of.uncommitted_, of.forwarded_reads_);
}

class machine {
 public:
  using core_type = raft::core<test::memory_log>;

  machine(node_id id, configuration founders) : members_at_base_(std::move(founders)) {
    options_.id = id;
    options_.heartbeat_interval = instant(1);
    start();
  }
  machine(const machine& of)
      : options_(of.options_), log_(of.log_), hard_(of.hard_), members_at_base_(of.members_at_base_), now_(of.now_) {
    core_ = std::make_unique<core_type>(options_, log_, stored_state(), now_);
    state_of(*core_) = state_of(*of.core_);
  }
  machine& operator=(const machine&) = delete;

  [[nodiscard]] const core_type& core() const { return *core_; }
  [[nodiscard]] const test::memory_log& log() const { return log_; }
  [[nodiscard]] const hard_state& hard() const { return hard_; }
  [[nodiscard]] bool refills() const { return options_.must_refill != 0; }
  [[nodiscard]] bool leads() const { return core_->role() == role::leader; }

  /// Performs one input and its effects. @return the messages for the other nodes. @throws rule_broken.
  std::vector<packet> take(input in, const packet* arrived) {
    const machine_before before{core_->role(), core_->term(), core_->commit(), hard_};
    step(in, arrived);
    if (leads()) ship();
    if (in.what != happening::crash && in.what != happening::damage) check_progress(before, arrived);
    check_members();
    require(core_->durable_ <= log_.acked().index, "it counts a record as durable that is not");
    const std::string broken = core_->broken_rule();
    require(broken.empty(), broken);
    core_->effects_ = {};
    return std::exchange(outbox_, {});
  }

  /// Equal for machines that behave alike from now on.
  [[nodiscard]] fingerprint identity() const {
    fingerprint of;
    const core_type& is = *core_;
    of.add(options_.id, options_.must_refill, hard_.term, hard_.vote, members_at_base_, log_.base(), log_.last(),
           log_.acked().index);
    for (index_t i = log_.base().index + 1; i <= log_.last().index; ++i) of.add(log_.kind_of(i));
    of.add(is.hard_.term, is.hard_.vote, is.stored_hard_.term, is.stored_hard_.vote, is.durable_, is.commit_,
           is.matched_, is.acknowledged_, is.known_commit_, is.uncommitted_.messages(), is.uncommitted_.bytes(),
           is.configurations_.size(), is.forwarded_reads_.size(), is.state_.index(), is.leader());
    if (is.must_refill_ != 0) of.add(is.refill_target_.value_or(UINT64_MAX));
    for (const placed_configuration& each : is.configurations_) of.add(each.index, each.config);
    for (const auto& each : is.forwarded_reads_) of.add(each.id, each.asked == now_);
    if (const auto* const candidate = std::get_if<core_type::campaigning>(&is.state_)) {
      auto votes = candidate->votes;
      std::sort(votes.begin(), votes.end());
      of.add(candidate->pre);
      for (const auto& [voter, granted] : votes) of.add(voter, granted);
    }
    if (const auto* const lead = is.as_leader()) add_leader(of, *lead);
    return of;
  }

 private:
  struct machine_before {
    raft::role role;
    term_t term;
    index_t commit;
    hard_state hard;
  };

  static constexpr instant long_time = std::chrono::seconds(5);  // more than any election timeout
  static constexpr std::uint64_t read_ids = 16;                  // for each number of committed records

  static void add_leader(fingerprint& to, const core_type::leading& lead) {
    [[maybe_unused]] const auto& [first_index, peers, pace, active, heartbeat_due, round, confirmed, lease_from, rounds,
                                  reads, transfer_to, transfer_until, sent_timeout_now, disk_waits_since] = lead;
    to.add(first_index, round, confirmed, transfer_to, reads.size());
    for (const auto& each : reads) to.add(each.id, each.from, each.round, each.index);
    for (const auto& each : peers) {
      const progress& known = each.progress;
      to.add(each.id, each.commit_sent, each.round, static_cast<unsigned>(known.state()), known.match(), known.next(),
             known.pending_snapshot(), known.is_paused());
    }
  }

  // --- the driver

  void start() {
    stored_state stored{hard_, log_.base().index, {{log_.base().index, members_at_base_}}, {}};
    for (index_t i = log_.base().index + 1; i <= log_.last().index; ++i) {
      if (log_.kind_of(i) == config_record) stored.configurations.push_back({i, members_in(i)});
    }
    core_ = std::make_unique<core_type>(options_, log_, std::move(stored), now_);
  }

  void step(input in, const packet* arrived) {
    error_code refused;
    switch (in.what) {
      case happening::receive: return receive(*arrived);
      case happening::sync: log_.sync(log_.last().index); return perform(core_->persisted(now_));
      case happening::disconnect: return perform(core_->disconnected(in.argument, now_));
      case happening::refusal: return perform(core_->refused_by(in.argument, now_));
      case happening::timeout: return perform(core_->tick(now_ += long_time));
      case happening::heartbeat: return perform(core_->tick(now_ += options_.heartbeat_interval));
      case happening::propose: return perform(core_->propose(data_record, as_bytes("x"), refused));
      case happening::read: return perform(core_->read(in.argument * read_ids + open_reads(), now_, refused));
      case happening::transfer: return perform(core_->transfer(in.argument, now_, refused));
      case happening::compact:
        members_at_base_ = core_->members_at(core_->applicable());
        return log_.compact(core_->applicable() + 1);
      case happening::damage:
        options_.must_refill = UINT64_MAX;  // as raft::node sets it
        log_.truncate(in.argument);
        [[fallthrough]];
      case happening::crash: log_.lose_power(); return start();
      default: {
        change_error why{};
        return perform(core_->change_members(changes_for(in), refused, why));
      }
    }
  }

  [[nodiscard]] std::size_t open_reads() const {
    return leads() ? core_->as_leader()->reads.size() : core_->forwarded_reads_.size();
  }

  static change_list changes_for(input in) {
    const node_id node = in.argument;
    if (in.what == happening::remove) return {transition::simple, {{change_type::remove, node, {}}}};
    if (in.what == happening::add_voter) return {transition::simple, {{change_type::add_voter, node, {}}}};
    if (in.what == happening::add_learner) return {transition::simple, {{change_type::add_learner, node, {}}}};
    change_list several{transition::joint_auto_leave, {}};
    for (node_id id = 1; id <= node_count; ++id) {
      const bool votes = in.what == happening::add_all || id == node;
      several.changes.push_back({votes ? change_type::add_voter : change_type::remove, id, {}});
    }
    return several;
  }

  void receive(const packet& in) {
    if (in.sent.type == message_type::vote_request && !leads()) now_ += long_time;
    const effects& work = core_->receive(in.sent, now_);
    const bool installs = work.offer_accepted;
    perform(work);
    if (!installs || !core_->needs_snapshot(in.sent.at)) return;
    require(log_.position_at(in.sent.at.index) != in.sent.at, "a snapshot replaces a log that has its last record");
    log_.reset(in.sent.at);
    members_at_base_ = in.members;
    perform(core_->installed(in.sent.at, in.members, now_));
  }

  // NOLINTNEXTLINE(performance-unnecessary-value-param): adopt() overwrites the core's effects
  void perform(const effects work) {
    require(work.broken.empty() && work.refused.empty(), work.broken, work.refused);
    require(work.lost == 0, "it has lost acknowledged records");
    options_.must_refill = core_->must_refill();
    if (work.persist) hard_ = *work.persist;
    const std::optional<position> truncated = work.truncate ? log_.position_at(*work.truncate + 1) : std::nullopt;
    if (work.truncate) log_.truncate(*work.truncate);
    const index_t first = log_.last().index + 1;
    require(log_.append(work.append), "it appends records that do not continue its log");
    require(!truncated || log_.position_at(first) != truncated, "it truncates a record that its leader has");
    for (index_t i = first; i <= log_.last().index; ++i) {
      if (log_.kind_of(i) == config_record) (void)core_->adopt(i, members_in(i));
    }
    for (const own_record& each : work.append_own) log_.append(core_->term(), each.kind, each.payload);
    for (const message& each : work.send) post(each);
    for (const released_read& each : work.reads) {
      require(each.index == 0 || each.index >= each.id / read_ids, "a read misses a record committed before it");
    }
  }

  // Each append has one record, so that a connection can end between any two.
  void ship() {
    for (node_id to = 1; to <= node_count; ++to) {
      for (append_plan plan; (plan = core_->next_append(to)).send != append_plan::what::nothing;) {
        message made;
        made.type = message_type::append;
        made.from = options_.id;
        made.to = to;
        made.term = core_->term();
        if (plan.send == append_plan::what::snapshot) {
          made.type = message_type::snapshot_offer;
          made.at = log_.base();
          core_->snapshot_sent(to, made.at.index);
        } else {
          const bool has_record = plan.send == append_plan::what::records;
          made.at = *log_.position_at(plan.next - 1);
          made.commit = plan.commit;
          if (has_record) made.records = log_.batch(plan.next, 1, plan.payloads);
          core_->sent(to, has_record ? plan.next : plan.next - 1, made.records.bytes().size(), plan);
        }
        post(made);
        require(outbox_.size() < 64, "it sends without end");
      }
    }
  }

  void post(const message& out) {
    check_promise(out);
    outbox_.push_back({out, out.type == message_type::snapshot_offer ? members_at_base_ : configuration()});
  }

  [[nodiscard]] configuration members_in(index_t record) const {
    return *decode_configuration(log_.payload_of(record));
  }

  // --- the rules that concern one node; group.hpp has the others

  void check_promise(const message& out) const {
    const bool is_vote = out.type == message_type::vote_request || out.granted;
    const bool is_ack = out.type == message_type::append_response || out.type == message_type::heartbeat_response;
    require((is_vote && out.pre) || out.term == hard_.term, "it sends a term that is not durable");
    require(!is_vote || out.pre || hard_.vote == (out.granted ? out.to : out.from), "its vote is not durable");
    require(!is_vote || !refills(), "it votes while it lacks acknowledged records");
    require(!is_ack || out.rejected || out.index <= log_.acked().index, "it acknowledges what is not durable");
  }

  void check_progress(const machine_before& before, const packet* arrived) const {
    const core_type& is = *core_;
    require(hard_.term >= before.hard.term, "it lowers its term");
    require(hard_.term > before.hard.term || before.hard.vote == 0 || hard_.vote == before.hard.vote,
            "it votes twice in a term");
    const bool is_pre_vote = arrived && arrived->sent.pre && arrived->sent.type == message_type::vote_request;
    require(!is_pre_vote || is.term() == before.term, "a pre-vote raises its term");
    const bool begins_term = is.role() == role::candidate && is.term() > before.term;
    require(!begins_term || arrived, "it begins a term without a pre-vote or a transfer");
    require(is.commit() >= before.commit, "it lowers its commit index");
    if (is.commit() == before.commit) return;
    if (before.role == role::leader && before.term == is.term()) {
      require(log_.position_at(is.commit())->epoch == is.term(), "it commits a record of an older term by counting");
    } else {
      require(is.commit() <= log_.acked().index, "as a follower it commits what is not durable");
    }
  }

  void check_members() const {
    const core_type& is = *core_;
    configuration latest = members_at_base_;
    bool may_lead = latest.voters.contains(options_.id);
    index_t last_change = 0;
    for (index_t i = log_.base().index + 1; i <= log_.last().index; ++i) {
      if (log_.kind_of(i) != config_record) continue;
      if (leads() && log_.position_at(i)->epoch == is.term()) {
        require(log_.position_at(is.commit())->epoch == is.term(), "it changes the members before its first commit");
        require(last_change <= is.commit(), "it changes the members before the last change is committed");
      }
      last_change = i;
      latest = members_in(i);
      may_lead = (may_lead && i > is.commit()) || latest.voters.contains(options_.id);
    }
    require(is.members() == latest, "it does not use the last configuration of its log");
    require(is.role() <= role::pre_candidate || (may_lead && !latest.witnesses.contains(options_.id)),
            "it campaigns or leads, and is no full voter");
  }

  core_options options_;
  test::memory_log log_;
  hard_state hard_;
  configuration members_at_base_;
  instant now_{};
  std::unique_ptr<core_type> core_;
  std::vector<packet> outbox_;
};

}  // namespace lockstep::raft::search
