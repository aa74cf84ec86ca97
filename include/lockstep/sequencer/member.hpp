// A complete node of a group that delivers all senders' messages in one order.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/election/node.hpp"
#include "lockstep/env/detail/member_metrics.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/membership/node.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/rpc/serve.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sequencer/detail/guarantees.hpp"
#include "lockstep/sequencer/node.hpp"
#include "lockstep/sequencer/submitter.hpp"
#include "lockstep/state/detail/member_port.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

namespace lockstep::sequencer {

/// The application around a member. Unlike a plain program, it leaves the sending to the member.
class receiver : public program {
 public:
  /// Is never called, because the member sends over its own connections.
  bool post(const message&) final { return false; }
  /// The election has a new result, which the member is about to follow.
  virtual void elected(const election::leadership& current) { (void)current; }
};

/// The group, this node's place in it, its guarantees and its timeouts.
struct member_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  member_options() {}
  /// Sets `cluster`, `id` and `members`, which are all that a member needs.
  member_options(std::string group, node_id own_id, std::map<node_id, address> addresses)
      : cluster(std::move(group)), id(own_id), members(std::move(addresses)) {}

  std::string cluster;  ///< the same on every member
  node_id id = 0;
  std::map<node_id, address> members;  ///< all, including this one; the same on every member
  std::string directory;               ///< created if missing; its parent must exist. Empty: CLUSTER-ID

  duration heartbeat_interval = std::chrono::milliseconds(100);
  duration leader_timeout = std::chrono::seconds(1);
  bool majority_gate = true;  ///< docs/sequencer.md explains this and quorum_acks
  bool quorum_acks = true;

  /// How long a starting member waits for the others before the first election, unless one leads already. A leader is
  /// never displaced, so this wait lets the highest member lead even if it starts last.
  /// Default: 10 leader timeouts; 2 if the group has run before with quorum_acks, which protect a missing member's
  /// data.
  std::optional<duration> patience;
  /// Extends that wait for as long as it returns true, for example while live members cannot reach this one.
  std::function<bool()> must_wait;
  /// Called during that wait whenever the set of missing members changes. `left` is the remaining time.
  std::function<void(const std::vector<node_id>& missing, duration left)> on_missing;

  /// If set, members find each other through seeds and exchange their addresses. An empty `where`, `seeds` or `admits`
  /// is filled in from `members`. If not set, each member connects to all others at once.
  std::optional<membership::node_options> belonging;

  node_options ordering;               ///< limits, the log, and `has`; the rest is filled in
  election::elector_options electing;  ///< hooks, and a different failure detector; the rest is filled in

  /// Called on the environment's executor. It must not throw or destroy the member.
  std::function<void(const member_event&)> on_event;
};

/// A complete node of a group that delivers all senders' messages in one order. It assembles the connections, the
/// election and the sequencer.
///
/// @code
///   struct printer final : sequencer::receiver {
///     void deliver(const sequencer::delivered& next) override { std::cout << as_text(next.message.payload) << '\n'; }
///   } out;
///   sequencer::member_options options("lines", 1, {{1, address("10.0.0.1:5001")}, {2, address("10.0.0.2:5001")}, …});
///   const auto member = co_await sequencer::member::open(env, options, out);
///   group.spawn(serve(env, *member, options.members.at(1)));
///   const sequencer::outcome done = co_await member->say(as_bytes("hello"), 5s);    // ordered exactly once
/// @endcode
///
/// docs/sequencer.md has the guarantees, and the cost of each option.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_member : program, order_route {
 public:
  using node_type = basic_node<Env>;
  using mesh_type = basic_mesh<Env>;
  using elector_type = election::basic_elector<Env>;
  using membership_type = membership::basic_node<Env>;

  /// Opens or creates the directory. Messages are delivered to `application` once the member runs.
  /// @param env, application, state  outlive the member.
  /// @throws what basic_node::open() and basic_elector::open() throw; wrong_cluster also if the directory was written
  ///   with other members or stronger guarantees.
  /// Cancellation: closes what it has opened, and throws operation_aborted.
  static awaitable<std::unique_ptr<basic_member>> open(Env& env, member_options options, receiver& application,
                                                       detail::kept_state<Env>* state = nullptr);
  /// For a member that only serves clients; see sequencer/gateway.hpp.
  static awaitable<std::unique_ptr<basic_member>> open(Env& env, member_options options) {
    struct no_program final : receiver {
      void deliver(const delivered& /*next*/) override {}
    };
    static no_program none;
    return open(env, std::move(options), none);
  }
  basic_member(const basic_member&) = delete;

  /// The server's handshake options: this member's identity and admission rule. They must not outlive the member.
  [[nodiscard]] channel_options hello() const { return data_->hello(); }
  /// Registers the member's connections with a server. Call it before the server runs.
  void serve_on(basic_server<Env>& port);

  /// Takes part until close(). Call it once. @throws the reason for a stop, such as a refusal by the others.
  /// Cancellation: ends it; close() must still be called.
  awaitable<void> run();
  /// Returns when run() has ended. Idempotent. Call it before the server is closed.
  /// Cancellation: not honoured.
  awaitable<void> close() { return closing_.run(close_parts()); }

  /// Orders `payload` exactly once, even if the leader changes. Concurrent calls keep the order in which they began.
  /// @param limit  how long to wait. Under load a message first waits for its turn.
  /// @return ordered; not_leader: no leader took the message in time, and it is not in the order; overloaded: it could
  ///   not have finished in time, and is not in the order; no status: the outcome is unknown.
  /// @throws system_error: record_too_large. Cancellation: as a timeout.
  awaitable<outcome> say(bytes_view payload, duration limit = duration::max());

  /// Whether this member believes that it leads. A deposed leader notices late.
  [[nodiscard]] bool leads() const { return !gate_.is_closed() && ordering_->core().role() == role::leader; }
  /// Why clients should use another member. Empty: this one is ready.
  [[nodiscard]] std::string not_ready() const {
    return gate_.is_closed() ? "this node is closed" : ordering_->status().not_ready;
  }
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() const {
    return metrics(not_ready(), false).text_with(vitals_of(env_, ordering_->log().directory()));
  }

  /// The sequencer node underneath, for its status and its log.
  [[nodiscard]] node_type& node() noexcept { return *ordering_; }
  /// The sequencer node underneath, for inspection.
  [[nodiscard]] const node_type& node() const noexcept { return *ordering_; }
  /// The election that chooses the leader. The member passes its results to node().
  [[nodiscard]] elector_type& elector() noexcept { return *elector_; }
  /// The election that chooses the leader, for inspection.
  [[nodiscard]] const elector_type& elector() const noexcept { return *elector_; }
  /// Connections for the election, and for other small messages.
  [[nodiscard]] mesh_type& nodes() noexcept { return nodes_; }
  /// Connections for messages.
  [[nodiscard]] mesh_type& data() noexcept { return *data_; }
  /// The membership node, which finds the other members through seeds. Null without member_options::belonging.
  [[nodiscard]] membership_type* belonging() noexcept { return membership_ ? &*membership_ : nullptr; }
  /// The members that it still waits for before the first election.
  [[nodiscard]] const std::vector<node_id>& waits_for() const noexcept { return missing_; }

  /// @cond
  // Not part of the interface: for basic_gateway, and for a replicated state.
  [[nodiscard]] Env& env() const noexcept { return env_; }
  [[nodiscard]] const member_options& options() const noexcept { return options_; }
  [[nodiscard]] lockstep::detail::member_metrics metrics(const std::string& why_not_ready, bool is_full) const;
  awaitable<error_code> wait_for_delivery(time_point deadline) {
    is_delivery_awaited_ = true;
    return deliveries_.wait(deadline);
  }
  void report_saved(index_t first, index_t last, const std::string& path) { saved_records(first, last, path); }
  /// @endcond

 private:
  // A say() that waits. Its frame may be destroyed after the member, with the executor.
  struct waiting_call {
    explicit waiting_call(Env& env) : done(env) {}
    outcome result;
    bool is_done = false;
    admission_window::ticket admitted;  // stays under way if the caller leaves
    epoch_t epoch = 0;                  // in which it was admitted; 0: there was no leader
    bool is_unchecked = false;          // see window()
    timed_waits<Env> done;
  };

  static constexpr std::size_t most_in_flight = 4096;

  basic_member(Env& env, member_options options, receiver& to);
  [[nodiscard]] mesh_options named(const char* purpose);
  [[nodiscard]] quorums::majority all_members() const;
  awaitable<void> open_node(detail::kept_state<Env>* state);
  awaitable<void> open_elector();
  void make_data_mesh();
  void make_membership();
  void conclude(waiting_call& call, const fate& of);
  void on_connections_changed();
  void warn(const std::string& text) const {
    if (options_.ordering.on_damage) options_.ordering.on_damage(text);
    lockstep::detail::report_event(options_.on_event, member_event::about::own_trouble, true, text);
  }

  // detail/member_election.hpp
  awaitable<void> elect();
  awaitable<void> follow_election();
  awaitable<void> watch_leadership();
  awaitable<void> mind_full_disk();
  awaitable<void> mind_certificate();
  [[nodiscard]] bool has_successor() const;
  awaitable<void> make_way();
  [[nodiscard]] bool disk_holds_up_group() const;
  [[nodiscard]] bool contradicts_election() const;
  awaitable<void> rest();
  [[nodiscard]] std::vector<node_id> find_missing() const;
  [[nodiscard]] bool is_gathered() const;
  [[nodiscard]] duration find_patience() const;

  // detail/member_guarantees.hpp
  std::optional<detail::guarantees> check_stored_guarantees();
  awaitable<void> store_guarantees();
  [[nodiscard]] std::optional<refusal> compare_guarantees(const peer_info& peer);
  void show_conflict();
  [[nodiscard]] bool would_found_second_group() const;

  // The node's events go to the receiver, and its messages go over the mesh.
  void deliver(const delivered& next) override {
    to_.deliver(next);
    if (std::exchange(is_delivery_awaited_, false)) deliveries_.notify_all();
  }
  void taken_back(index_t keep) override { to_.taken_back(keep); }
  void truncating(index_t first, index_t last) override {
    if (first <= ordering_->delivered().index) {
      lockstep::detail::report_event(options_.on_event, member_event::about::divergence, true,
                                     "the applied commands from " + std::to_string(first) + " on leave the order");
    }
    to_.truncating(first, last);
  }
  bool post(const message& of) override {
    return data_->post(of.to, static_cast<std::uint8_t>(mesh_kind::sequencer), 0, encoded_message(of).parts());
  }
  [[nodiscard]] mesh_link link_to(node_id other) const override { return data_->link_to(other); }
  void answered(const answer& of) override { to_.answered(of); }
  void led_by(node_id leader, epoch_t epoch) override {
    lockstep::detail::report_leader(options_.on_event, leader, epoch);
    to_.led_by(leader, epoch);
  }
  void refused_leader(node_id leader, epoch_t epoch, const error_code& why) override {
    to_.refused_leader(leader, epoch, why);
  }
  void saved_records(index_t first, index_t last, const std::string& path) override {
    lockstep::detail::report_event(
        options_.on_event, member_event::about::divergence, false,
        "records " + std::to_string(first) + " to " + std::to_string(last) + " are saved in " + path);
    to_.saved_records(first, last, path);
  }
  void lost_records(const std::string& why) override { to_.lost_records(why); }
  void held_back(index_t first, index_t last, index_t expected) override { to_.held_back(first, last, expected); }
  void asked_for(index_t first, node_id from) override { to_.asked_for(first, from); }
  void catching_up(node_id from) override { to_.catching_up(from); }
  void caught_up(const std::string& trouble) override { to_.caught_up(trouble); }

  // The submitter's messages go to the node, which forwards them to the leader.
  awaitable<outcome> submit(submission of, duration limit) override {
    return ordering_->submit_as(node_type::admission::granted, of, limit);
  }
  [[nodiscard]] bool reports_loss() const override { return true; }
  // Without a leader all calls are admitted. Sent at once, they could miss their limits or overflow the leader's queue.
  [[nodiscard]] std::size_t window() const override {
    return unchecked_ == 0 ? most_in_flight : session_options().most_in_flight;
  }
  awaitable<std::uint64_t> log_time_ns() override { co_return ordering_->log_time_ns(); }
  [[nodiscard]] bool takes_messages() const override { return elector_->leader() != 0; }
  awaitable<void> close_parts();

  Env& env_;
  const member_options options_;
  receiver& to_;
  detail::kept_state<Env>* state_ = nullptr;
  const detail::guarantees guarantees_;
  const std::string guarantees_path_;
  bool has_stored_guarantees_ = false;
  std::map<node_id, std::string> conflicts_;  // why each member was refused, until it is connected
  std::string last_stranger_;                 // the same for the last node that is no member
  mesh_type nodes_;
  std::optional<mesh_type> data_;
  std::unique_ptr<node_type> ordering_;
  std::unique_ptr<elector_type> elector_;
  std::optional<membership_type> membership_;
  basic_submitter<Env> submitter_;
  std::size_t unchecked_ = 0;  // pending calls
  std::vector<node_id> missing_;
  timed_waits<Env> gathering_;  // notified when a member appears or disappears
  timed_waits<Env> deliveries_{env_};
  bool is_delivery_awaited_ = false;
  bool is_disk_full_ = false;
  bool has_made_way_ = false;      // it has stepped down once since its disk became full
  time_point keeps_lead_until_{};  // with an expired certificate, if it is elected again before then
  epoch_t kept_epoch_ = 0;         // the epoch that it has kept for that reason
  bool hears_leader_ = false;      // a leader's message has arrived, perhaps before the elector runs
  gate gate_;                      // held by run(), and by a say() that waits for its turn
  close_once closing_{env_.get_executor()};
};

using member = basic_member<real::env>;
#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class basic_member<real::env>;
#endif

// --- implementation

template <environment Env>
basic_member<Env>::basic_member(Env& env, member_options options, receiver& to)
    : env_(env),
      options_(std::move(options)),
      to_(to),
      guarantees_{detail::guarantees::list_of(all_members()), options_.majority_gate, options_.quorum_acks},
      guarantees_path_(absolute_path(env, options_.directory + "/order/guarantees")),
      nodes_(env, named("mesh")),
      submitter_(env, {.most_in_flight = most_in_flight}),
      gathering_(env),
      gate_(env.get_executor()) {}

template <environment Env>
mesh_options basic_member<Env>::named(const char* purpose) {
  mesh_options made;
  made.cluster = options_.cluster;
  made.id = options_.id;
  made.purpose = purpose;
  made.channel.settings = guarantees_.text();
  made.channel.admit = [this](const peer_info& peer) { return compare_guarantees(peer); };
  made.silence_limit = std::max<duration>(options_.leader_timeout, std::chrono::milliseconds(500));
  return made;
}

template <environment Env>
quorums::majority basic_member<Env>::all_members() const {
  quorums::majority all;
  for (const auto& [id, where] : options_.members) all.insert(id);
  return all;
}

template <environment Env>
awaitable<std::unique_ptr<basic_member<Env>>> basic_member<Env>::open(Env& env, member_options options,
                                                                      receiver& application,
                                                                      detail::kept_state<Env>* state) {
  if (!options.members.contains(options.id)) {
    throw std::invalid_argument("node " + std::to_string(options.id) + " is no member of " + options.cluster);
  }
  if (options.directory.empty()) options.directory = options.cluster + "-" + std::to_string(options.id);
  std::unique_ptr<basic_member> made(new basic_member(env, std::move(options), application));
  made->state_ = state;
  co_await made->open_node(state);
  co_await lockstep::detail::close_on_failure(made->open_elector(), made->ordering_->close());
  made->make_data_mesh();
  if (made->options_.belonging) made->make_membership();
  co_return made;
}

template <environment Env>
awaitable<void> basic_member<Env>::open_node(detail::kept_state<Env>* state) {
  error_code ec;
  env_.create_directory(options_.directory, ec);
  const std::string parent = file_paths::parent(options_.directory);
  if (!ec) ec = co_await env_.sync_directory(parent, sync_on::disk_thread);  // D2
  if (ec) throw system_error(ec, "cannot make " + options_.directory);
  const std::optional<detail::guarantees> stored = check_stored_guarantees();
  node_options ordering = options_.ordering;
  ordering.ran_without_quorum_acks = ordering.ran_without_quorum_acks || (stored && !stored->quorum_acks);
  ordering.channel.settings = guarantees_.text();
  ordering.on_damage = [this](const std::string& text) { warn(text); };
  ordering.core.id = options_.id;
  ordering.core.quorum_acks = options_.quorum_acks;
  // A mesh reports its losses, so this need not be shorter than a long round trip.
  if (ordering.core.fetch_retry == core_options().fetch_retry) ordering.core.fetch_retry = ordering.core.takeover_limit;
  ordering.cluster = options_.cluster;
  ordering.directory = options_.directory + "/order";
  for (const auto& [id, where] : options_.members) ordering.members[id] = where.to_string();
  lockstep::detail::directory_parts<Env> parts(env_, options_.directory);
  ordering.has_run = ordering.has_run || parts.lists("order") || parts.is_present("election");  // that is made later
  ordering_ = co_await node_type::open(env_, std::move(ordering), *this, state);
}

template <environment Env>
awaitable<void> basic_member<Env>::open_elector() {
  lockstep::detail::directory_parts<Env> parts(env_, options_.directory);
  co_await parts.add("order");
  election::elector_options electing = options_.electing;
  electing.core.majority_gate = options_.majority_gate;
  electing.core.outlasts_lost_consents = true;
  electing.core.heartbeat_interval = options_.heartbeat_interval;
  electing.core.election_timeout = options_.leader_timeout;
  electing.core.answer_timeout = options_.leader_timeout / 4;
  if (std::holds_alternative<election::timeout_policy>(electing.detector.by)) {
    electing.detector.by = election::timeout_policy{options_.leader_timeout};
  }
  electing.directory = options_.directory + "/election";
  electing.known_epoch = ordering_->core().epoch();
  // With membership and without the majority gate, the members that have joined vote.
  if (options_.majority_gate || !options_.belonging) electing.members = all_members();
  electing.on_received = [this, also = electing.on_received](const election::message& of) {
    using type = election::message_type;
    if (of.type == type::coordinator || of.type == type::heartbeat) hears_leader_ = true;
    if (also) also(of);
  };
  elector_ = co_await elector_type::open(env_, std::move(electing), nodes_);
  ordering_->on_long_delivery([this](duration took) { elector_->note_shared_work(took); });
}

template <environment Env>
void basic_member<Env>::make_data_mesh() {
  mesh_options data = named("data");
  data.channel = nodes_.hello();
  data_.emplace(env_, std::move(data));
  elector_->share_links_with(*data_);
  data_->on(mesh_kind::sequencer,
            [this](node_id from, const frame_view& frame) { return ordering_->hear(from, frame); });
  data_->on_renewal([this](node_id other) { ordering_->reconnected(other); });
  for (mesh_type* const each : {&nodes_, &*data_})
    each->on_event([this](const mesh_event&) { on_connections_changed(); });
}

template <environment Env>
void basic_member<Env>::on_connections_changed() {
  quorums::id_set reachable;
  for (const auto& [id, where] : options_.members) {
    if (nodes_.connected(id) || data_->connected(id)) reachable.insert(id);
    if (nodes_.connected(id) && data_->connected(id)) conflicts_.erase(id);
  }
  show_conflict();
  if (guarantees_.needs_majority()) ordering_->set_reachable(reachable);
  gathering_.notify_all();
}

template <environment Env>
void basic_member<Env>::make_membership() {
  membership::node_options belonging = *options_.belonging;
  if (belonging.where == address()) belonging.where = options_.members.at(options_.id);
  if (belonging.seeds.empty()) {
    for (const auto& [id, where] : options_.members) belonging.seeds.push_back(where);
  }
  if (!belonging.admits) {
    belonging.admits = [this](const membership::member& joining) { return options_.members.contains(joining.id); };
  }
  // The leader's order then replaces what the node had.
  belonging.may_replace = [this] {
    const auto& core = ordering_->core();
    return elector_->leader() != 0 && core.leader() != 0 && core.hard().accepted == core.epoch() && !core.hard().lost;
  };
  belonging.on_members = [this, also = belonging.on_members](const std::vector<membership::member>& now) {
    gathering_.notify_all();
    if (also) also(now);
  };
  membership_.emplace(env_, std::move(belonging), nodes_, *elector_);
}

/// @cond
template <environment Env>
lockstep::detail::member_metrics basic_member<Env>::metrics(const std::string& why_not_ready, bool is_full) const {
  const node_status now = ordering_->status();
  lockstep::detail::member_metrics all(options_.cluster, options_.id);
  all.add_role(leads(), now.leader != 0 && !ordering_->has_lost_leader(), now.epoch, why_not_ready);
  const bool is_stalled = ordering_->disk_wait() >= lockstep::detail::disk_patience;
  all.add_log(now.delivered.index, is_full || is_stalled || !now.trouble.empty(), now.repairs);
  return all;
}
/// @endcond

template <environment Env>
void basic_member<Env>::serve_on(basic_server<Env>& port) {
  using lockstep::detail::serve_members;
  const std::size_t members = options_.members.size();
  serve_members(port, "mesh", members, [this](basic_channel<Env>& from) { return nodes_.serve(from); });
  serve_members(port, "data", members, [this](basic_channel<Env>& from) { return data_->serve(from); });
  serve_members(port, catch_up_purpose, members, [this](basic_channel<Env>& from) { return ordering_->serve(from); });
}

template <environment Env>
awaitable<void> basic_member<Env>::run() {
  const gate::holder inside(gate_);
  data_->set_members(options_.members);
  if (!membership_) nodes_.set_members(options_.members);
  task_group running(env_.get_executor());
  running.spawn(ordering_->run());
  if (membership_) running.spawn(membership_->run());
  running.spawn(elect());
  running.spawn(follow_election());
  running.spawn(store_guarantees());
  running.spawn(watch_leadership());
  running.spawn(submitter_.run(*this));
  co_await running.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_member<Env>::close_parts() {
  gate_.close();
  gathering_.notify_all();
  submitter_.close();
  first_failure failure;
  if (membership_) co_await failure.of(membership_->close());
  co_await failure.of(elector_->close());
  co_await failure.of(ordering_->close());
  co_await failure.of(data_->close());
  co_await failure.of(nodes_.close());
  co_await gate_.join();
  failure.rethrow();
}

template <environment Env>
awaitable<outcome> basic_member<Env>::say(bytes_view payload, duration limit) {
  if (entry_head_bytes + payload.size() > options_.ordering.log.max_payload_bytes) {
    throw system_error(errc::record_too_large, "a message");
  }
  const time_point now = env_.now();
  const time_point deadline = saturating_add(now, limit);
  typename detail::intake<Env>::pass pass(ordering_->intake(), {1, payload.size()},
                                          ordering_->intake().plan(now, limit));
  std::vector<std::byte> copy;
  if (!pass.try_enter(now)) {
    const gate::holder inside(gate_);
    copy.assign(payload.begin(), payload.end());  // the caller may reuse its buffer once this call suspends
    payload = copy;
    co_await detail::intake<Env>::wait_for_turn(pass, 0);
    if (!pass.is_admitted()) co_return outcome{submit_status::overloaded, 0};
  }
  const auto mine = std::make_shared<waiting_call>(env_);
  mine->admitted = pass.release();
  if (takes_messages()) mine->epoch = ordering_->core().hard().accepted;
  const bool is_harmless = deadline == time_point::max() && payload.size() <= 1024;
  mine->is_unchecked = !is_harmless && (!takes_messages() || ordering_->core().leader() == 0);
  if (mine->is_unchecked) ++unchecked_;
  const std::uint64_t number = submitter_.say(payload, [this, mine](const fate& of) { conclude(*mine, of); });
  // Behind a full session a message waits once more. It must not be sent when it can no longer finish.
  time_point until = deadline;
  if (submitter_.pending() > window() && mine->epoch != 0 && deadline != time_point::max()) {
    until -= std::min<duration>(2 * ordering_->intake().window().time_alone(mine->admitted.own), limit / 2);
  }
  while (!mine->is_done) {
    const error_code ended = co_await mine->done.wait(until);
    if (!ended || mine->is_done) continue;
    if (submitter_.withdraw(number)) {
      conclude(*mine, {fate::what::not_ordered});
      if (takes_messages() && ordering_->core().leader() != 0) mine->result.status = submit_status::overloaded;
    }
    if (is_cancelled(ended) || std::exchange(until, deadline) == deadline) break;
  }
  co_return mine->result;
}

template <environment Env>
void basic_member<Env>::conclude(waiting_call& call, const fate& of) {
  if (of.is != fate::what::unknown) call.result.status = submit_status::not_leader;
  if (of.is == fate::what::ordered) call.result = {submit_status::ordered, of.index};
  if (!call.result.ordered() || call.epoch != ordering_->core().epoch()) {
    ordering_->intake().leave(call.admitted);
  } else if (state_) {
    ordering_->intake().finish_at(of.index, call.admitted);
  } else {
    ordering_->intake().finish_as(of.index, call.admitted);
  }
  if (call.is_unchecked) --unchecked_;
  call.is_done = true;
  call.done.notify_all();
}

}  // namespace lockstep::sequencer

#include "lockstep/sequencer/detail/member_election.hpp"
#include "lockstep/sequencer/detail/member_guarantees.hpp"
