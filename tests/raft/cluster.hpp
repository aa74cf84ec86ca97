// A group of Raft cores for tests, with logs in memory and one ordered queue for each directed link. The test controls
// the network, the disks and the clocks. rules.hpp checks Raft's rules after every step.
#pragma once

#include "../support/core_cluster.hpp"
#include "memory_log.hpp"
#include "rules.hpp"

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace lockstep::raft::test {

/// The default election timeout.
inline constexpr instant timeout = core_options{}.election_timeout;

/// The messages in flight on one directed link.
using link_queue = std::deque<message>;

class cluster : public core_test::core_cluster<node, message, effects> {
 public:
  std::map<std::pair<node_id, node_id>, link_queue> links;
  std::map<std::uint64_t, released_read> reads;  // answered
  raft::test::rules rules{nodes};
  bool ships_at_once = true;     // perform() also calls ship()
  bool installs_at_once = true;  // if false, an accepted snapshot waits for install()

  cluster() = default;
  /// Starts nodes 1 to `voters`.
  explicit cluster(node_id voters, const core_options& like = {}) : cluster(first_voters(voters), like) {}
  /// Starts the members of `first`.
  explicit cluster(const configuration& first, const core_options& like = {}) {
    first.for_each_member([&](node_id id) { add(id, like, first); });
  }
  static configuration first_voters(node_id count) {
    configuration all;
    for (node_id id = 1; id <= count; ++id) all.voters.incoming.insert(id);
    return all;
  }

  /// Restarts a node with one more durable record for each of these terms.
  void give(node_id id, std::initializer_list<term_t> terms) {
    node& to = nodes.at(id);
    to.core.reset();
    for (const term_t term : terms) {
      to.log.append(term, data_record, as_bytes("given"));
      to.hard.term = term;
    }
    to.log.sync(to.log.last().index);
    start(to);
  }

  node& add(node_id id, core_options options, configuration bootstrap = {}) {
    node& made = nodes[id];
    made.id = id;
    options.id = id;
    options.seed = id * 7919;
    made.options = options;
    made.bootstrap = std::move(bootstrap);
    start(made);
    return made;
  }

  void start(node& of) {
    stored_state stored;
    stored.hard = of.hard;
    if (of.snap) {
      stored.commit = of.snap->at.index;
      stored.configurations.push_back({of.snap->at.index, of.snap->config});
    } else {
      stored.configurations.push_back({0, of.bootstrap});
    }
    for (index_t i = std::max(stored.commit, of.log.base().index) + 1; i <= of.log.last().index; ++i) {
      if (of.log.kind_of(i) != config_record) continue;
      stored.configurations.push_back({i, *decode_configuration(of.log.payload_of(i))});
    }
    of.core = std::make_unique<core_type>(of.options, of.log, std::move(stored), clock(of.id));
    rules.started(of, clock(of.id));
    lose_connections(of.id);
  }
  void start(node_id id) { start(nodes.at(id)); }
  /// Crashes a node and destroys its records after `kept`. The node detects the loss when it restarts. (design: C6)
  void damage(node_id id, index_t kept, bool knows_extent = true) {
    node& of = nodes.at(id);
    crash(id);
    of.had_before_damage = std::max(of.had_before_damage, of.log.acked().index);
    index_t committed = std::min<index_t>(of.log.acked().index, rules.committed.size());
    while (committed > of.log.base().index && of.log.position_at(committed) != rules.committed[committed - 1])
      --committed;
    of.committed_before_damage = committed;
    of.options.must_refill = knows_extent ? std::max(of.options.must_refill, of.log.acked().index) : UINT64_MAX;
    of.log.truncate(std::max(kept, of.log.base().index));
  }

  [[nodiscard]] instant clock(node_id id) const override { return nodes.at(id).clock(now); }

  /// Lets a leader send all the appends that it may. Returns whether there were any.
  bool ship(node_id id, std::size_t most_records = 5) {
    node& at = nodes.at(id);
    bool sent = false;
    if (!at.core || at.core->role() != role::leader) return sent;
    for (auto& [to, other] : nodes) {
      if (to != id) sent = ship(id, to, most_records) || sent;
    }
    return sent;
  }
  bool ship(node_id id, node_id to, std::size_t most_records = 5) {
    node& at = nodes.at(id);
    for (bool any = false;; any = true) {
      const append_plan plan = at.core->next_append(to);
      message made;
      made.from = id;
      made.to = to;
      made.term = at.core->term();
      made.commit = plan.commit;
      switch (plan.send) {
        case append_plan::what::nothing: return any;
        case append_plan::what::snapshot:
          if (!at.snap || at.snap->at.index < plan.next - 1) return any;
          made.type = message_type::snapshot_offer;
          made.at = at.snap->at;
          at.core->snapshot_sent(to, made.at.index);
          post(made);
          return true;
        case append_plan::what::records:
        case append_plan::what::commit: {
          made.type = message_type::append;
          made.at = *at.log.position_at(plan.next - 1);
          if (plan.send == append_plan::what::records) {
            const std::size_t most = std::min<std::size_t>(most_records, plan.last - plan.next + 1);
            made.records = at.log.batch(plan.next, most, plan.payloads);
          }
          const index_t last = made.records.empty() ? plan.next - 1 : made.records.last();
          if (!made.records.empty() && at.core->members().witnesses.contains(to)) hold_back_from_witness(at, last);
          at.core->sent(to, last, made.records.bytes().size(), plan);
          post(made);
        }
      }
    }
  }

  /// Builds a message in the current term of `from`.
  [[nodiscard]] message made(message_type type, node_id from, node_id to) const {
    message made;
    made.type = type;
    made.from = from;
    made.to = to;
    made.term = nodes.at(from).hard.term;
    return made;
  }
  /// Removes and returns the first message of this type on the link.
  std::optional<message> take(message_type type, node_id from, node_id to) {
    return core_test::take_first(links[{from, to}], [type](const message& each) { return each.type == type; });
  }
  void post(const message& of) {
    if (observer) observer->on_send(of);
    if (reaches(of.from, of.to)) links[{of.from, of.to}].push_back(of);
  }
  bool deliver(node_id from, node_id to) {
    auto& queue = links[{from, to}];
    if (queue.empty()) return false;
    const message arrived = core_test::take_at(queue, 0);
    if (up(to)) receive(arrived);
    return true;
  }
  void receive(const message& of) {
    if (observer) observer->on_receive(of);
    node& to = nodes.at(of.to);
    const effects& answer = to.core->receive(of, clock(of.to));
    rules.received(to, of, answer, clock(of.to));
    if (answer.offer_accepted) wanted_snapshots_[of.to] = snapshots_.at(of.at.index);
    perform(of.to, answer);
    if (installs_at_once) install(of.to);
  }
  /// Completes the transfer of the snapshot that the node accepted, and installs it if it is still needed.
  void install(node_id id) {
    const auto wanted = wanted_snapshots_.find(id);
    if (wanted == wanted_snapshots_.end()) return;
    node& to = nodes.at(id);
    const snapshot sent = std::move(wanted->second);
    wanted_snapshots_.erase(wanted);
    if (!to.core->needs_snapshot(sent.at)) return;
    const std::optional<position> mine = to.log.position_at(sent.at.index);
    require(!mine || mine->epoch != sent.at.epoch, "a snapshot replaces a log that has its last record (paper, 7)");
    to.log.reset(sent.at);
    to.snap = sent;
    perform(id, to.core->installed(sent.at, sent.config, clock(id)));
  }
  void lose_connection(node_id a, node_id b) {
    links[{a, b}].clear();
    links[{b, a}].clear();
    if (up(a)) perform(a, (*this)[a].disconnected(b, clock(a)));
    if (up(b)) perform(b, (*this)[b].disconnected(a, clock(b)));
  }
  /// Node `id` finds the port of `other` closed, whether or not that node runs.
  void refuse_connection(node_id id, node_id other) {
    lose_connection(id, other);
    if (!up(id)) return;
    if ((*this)[id].leader() == other) rules.lost_leader(nodes.at(id));
    perform(id, (*this)[id].refused_by(other, clock(id)));
  }
  void lose_connections(node_id id) {
    for (const auto& [other, unused] : nodes) {
      if (other != id) lose_connection(id, other);
    }
  }
  /// Also drops the messages in flight.
  void cut_off(node_id from, node_id to) override {
    core_cluster::cut_off(from, to);
    links[{from, to}].clear();
  }
  /// The restored links get new connections.
  void heal() override {
    for (const auto& [from, to] : std::exchange(cut, {})) lose_connection(from, to);
  }
  /// Replaces the committed records with a snapshot.
  void compact(node_id id) {
    node& of = nodes.at(id);
    const index_t at = std::min(of.core->commit(), of.log.acked().index);
    if (at <= of.log.base().index) return;
    of.snap = snapshots_[at] = {*of.log.position_at(at), of.core->members_at(at)};
    of.log.compact(at + 1);
  }

  /// The running leader with the highest term, or 0.
  [[nodiscard]] node_id leader() const {
    node_id found = 0;
    term_t term = 0;
    for (const auto& [id, of] : nodes) {
      if (of.core && of.core->role() == role::leader && of.core->term() > term) found = id, term = of.core->term();
    }
    return found;
  }
  /// The n-th node other than the leader, counting from 1.
  [[nodiscard]] node_id follower(std::size_t which = 1) const {
    for (const auto& [id, unused] : nodes) {
      if (id != leader() && --which == 0) return id;
    }
    return 0;
  }
  /// Makes this node the leader, and waits until it has committed its log.
  void elect(node_id id) {
    require(run_until([&] {
              if (leader() == 0) wake(id), settle();
              return leader() == id && (*this)[id].commit() == last(id);
            }),
            "node ", id, " does not lead");
  }
  node_id elect() {
    const bool elected = run_until([&] { return leader() != 0 && (*this)[leader()].commit() == last(leader()); });
    require(elected, "no leader");
    return leader();
  }

  bool propose(node_id id, std::string_view text) {
    error_code ec;
    const effects& wanted = (*this)[id].propose(data_record, as_bytes(text), ec);
    if (!ec) {
      const handover& last = handovers_[id];
      const bool gives_way =
          last.term == (*this)[id].term() && clock(id) < last.until && (*this)[id].progress_of(last.to) != nullptr;
      require(!gives_way, "node ", id, " accepts a proposal during a leadership transfer");
    }
    perform(id, wanted);
    return !ec;
  }
  /// Requests a read index. The answer appears in `reads`.
  error_code read(node_id id, std::uint64_t read_id) {
    error_code ec;
    asked_[read_id] = {id, rules.committed.size(), clock(id)};
    const effects& answer = (*this)[id].read(read_id, clock(id), ec);
    if (ec) asked_.erase(read_id);
    const bool leads = (*this)[id].role() == role::leader;
    if (leads && !answer.reads.empty() && answer.reads.back().id == read_id) rules.served(nodes.at(id), now);
    perform(id, answer);
    return ec;
  }
  /// Ignores the reads of nodes that have crashed since.
  [[nodiscard]] bool all_reads_answered() const {
    return std::all_of(asked_.begin(), asked_.end(), [this](const auto& each) { return reads.contains(each.first); });
  }
  change_error change_members(node_id id, const change_list& changes, error_code& ec) {
    change_error why{};
    perform(id, (*this)[id].change_members(changes, ec, why));
    return why;
  }
  error_code transfer(node_id id, node_id to) {
    error_code ec;
    perform(id, (*this)[id].transfer(to, clock(id), ec));
    if (!ec && to != id) handovers_[id] = {to, (*this)[id].term(), clock(id) + nodes.at(id).options.heartbeat_interval};
    return ec;
  }

 private:
  void drive(node_id id, const effects& work) override {
    node& at = nodes.at(id);
    carry_out(at, work);
    if (at.core->must_refill() == 0 && std::exchange(at.options.must_refill, 0) != 0) rules.refilled(at);
    rules.hold(at, clock(id));
    if (ships_at_once) ship(id);
  }
  bool settle_once() override {
    bool any = false;
    for (const auto& [id, unused] : nodes) {
      any = sync_if_needed(id) || any;
      any = ship(id) || any;
    }
    for (auto& [ends, queue] : links) {
      while (!paused.contains(ends.second) && deliver(ends.first, ends.second)) any = true;
    }
    return any;
  }
  void tick_node(node_id id) override {
    const bool led = (*this)[id].role() == role::leader;
    core_cluster::tick_node(id);
    rules.ticked(nodes.at(id), led, clock(id));
  }
  void on_crash(node_id id, crash_kind) override {
    wanted_snapshots_.erase(id);
    std::erase_if(asked_, [id](const auto& each) { return each.second.by == id; });
    lose_connections(id);
  }

  // A witness must not help to commit a record that no electable voter has.
  void hold_back_from_witness(const node& leader, index_t last) const {
    const term_t term = leader.log.position_at(last)->epoch;
    bool has_payload = false;
    for (const auto& [id, of] : nodes) {
      if (of.hard.term > leader.hard.term || of.refills()) return;  // this node may have lost the record since
      const bool votes = leader.core->members().voters.contains(id) && !leader.core->members().witnesses.contains(id);
      const std::optional<position> there = of.log.position_at(last);
      has_payload = has_payload || (votes && of.log.acked().index >= last && (!there || there->epoch == term));
    }
    require(has_payload, "a witness is sent a record that is durable on no electable voter");
  }
  void carry_out(node& at, const effects& of) {
    require(of.broken.empty(), "node ", at.id, ": ", of.broken);
    require(of.lost == 0, "node ", at.id, " has lost acknowledged records, up to ", of.lost);
    // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): the next input overwrites the core's effects
    const effects doing = of;
    if (doing.persist) at.hard = *doing.persist;
    const index_t first_lost = doing.truncate.value_or(at.log.last().index) + 1;
    const std::optional<position> was = at.log.position_at(first_lost);
    if (doing.truncate) at.log.truncate(*doing.truncate);
    const index_t before = at.log.last().index;
    require(at.log.append(doing.append), "node ", at.id, " appends records that do not continue its log");
    if (was) rules.truncated(at, *was);
    for (const own_record& each : doing.append_own) at.log.append(at.core->term(), each.kind, each.payload);
    for (index_t i = before + 1; !doing.append.empty() && i <= at.log.last().index; ++i) {
      if (at.log.kind_of(i) == config_record) {
        carry_out(at, at.core->adopt(i, *decode_configuration(at.log.payload_of(i))));
      }
    }
    for (const message& each : doing.send) {
      rules.sent(at, each);
      post(each);
    }
    for (const released_read& each : doing.reads) {
      require(each.index == 0 || each.index >= asked_[each.id].committed,
              "a read misses what was committed when it was asked for (dissertation, 6.4)");
      if (each.index != 0 && at.core->role() == role::leader && at.options.lease_drift <= 0) {
        rules.confirmed(at, asked_[each.id].at);
      }
      reads[each.id] = each;
    }
  }

  std::map<index_t, snapshot> snapshots_;  // from all nodes
  std::map<node_id, snapshot> wanted_snapshots_;
  struct asked_read {
    node_id by = 0;
    std::size_t committed = 0;  // the commit index when the read arrived
    instant at{};
  };
  std::map<std::uint64_t, asked_read> asked_;
  struct handover {
    node_id to = 0;
    term_t term = 0;
    instant until{};
  };
  std::map<node_id, handover> handovers_;  // by leader
};

}  // namespace lockstep::raft::test
