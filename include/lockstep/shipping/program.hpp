// What a shipping node needs from the program around it: its options, its state, and how it greets and calls other
// nodes. shipping/member.hpp has all three for a state_machine.
#pragma once

#include "lockstep/catchup/follower_options.hpp"
#include "lockstep/catchup/mend.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/shipping/summary.hpp"
#include "lockstep/state/reports.hpp"
#include "lockstep/state/snapshots.hpp"

namespace lockstep::shipping {

/// The first role. A promoted node leads again after a restart, and a deposed one follows, whatever this says.
enum class start_as : std::uint8_t {
  follower,
  /// Continues its epoch, or founds a history. It refuses data that another node has led last.
  leader,
  /// Begins an epoch on any data, unless it is fenced. See node_options::promotion_step.
  new_leader,
  /// Follows until basic_node::found() begins a history. node_options::rivals are all other members.
  member,
};

/// A shipping node's identity, its first role, the other members, and the rule for acknowledgements.
struct node_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  node_options() {}

  std::string directory;  ///< the program has made and locked it
  std::string name;       ///< differs between the nodes
  std::string address;    ///< at which the other nodes reach this one
  start_as start = start_as::follower;
  std::vector<lockstep::address> leaders;  ///< where a follower looks for its leader
  /// Names and addresses of other members. Unless it starts as a member, a node also learns of its leader's followers.
  /// A leader retires an absent member that an earlier list had, and this one lacks.
  std::vector<std::pair<std::string, std::string>> rivals;
  /// A promotion begins the next epoch that is a multiple of this, so that a new_leader's restarts do not outrank it.
  epoch_t promotion_step = 1;

  std::size_t min_followers = 0;  ///< as a leader, it acknowledges a write when so many followers have it durably
  /// Otherwise the group's number holds if it is higher. The change is forced if too few members are present for that.
  bool lowers_min_followers = false;
  /// Limits the wait for those followers, and for any other node, while they make no progress.
  duration request_timeout = std::chrono::seconds(5);
  /// A follower applies records before its own sync has ended. They are durable at the leader, or acknowledged.
  bool applies_before_sync = false;

  log_options log;
  compaction_options snapshots;
  duration scrub_pause = scrub_options().pause;
  source_options source;    ///< how a leader sends; the callbacks are filled in
  follower_options follow;  ///< how a follower fetches; `on_divergence` and `scrubber` are filled in
};

/// The result of applying the log.
class state : public snapshotted_state {
 public:
  /// The claims among the applied records. A snapshot must keep them.
  [[nodiscard]] virtual const lineage& leaders() const = 0;
  /// Applies the record after at(). An exception stops the node, unless it reports a full disk.
  virtual void apply(const record& next) = 0;
  /// Encodes the first record of an epoch. Applying it must make `own_claim` the latest of leaders(). @return its kind.
  virtual record_kind write_claim(const claim& own_claim, byte_buffer& buffer) = 0;
  /// The kind of the records that hold a whole claim, as write_value() encodes it. Such a state keeps claim::rule.
  /// Without that, the group goes by its options, and a change of them or of the members can lose writes.
  [[nodiscard]] virtual std::optional<record_kind> claim_kind() const { return std::nullopt; }
  /// The log is open, and the records up to `last` are about to be applied again.
  virtual void replays(index_t last) { (void)last; }

 protected:
  ~state() = default;
};

/// Why a follower has no connection to one address.
struct failure {
  address leader;
  error_code code;  ///< none: a refusal
  std::string text;
};

/// The calls between nodes. basic_node::service() answers them.
inline constexpr const char* peers_purpose = "shipping";
inline constexpr rpc_method<standing, standing> meet_method{1};
inline constexpr rpc_method<rpc_nothing, position> last_method{2};
inline constexpr rpc_method<claim, handed_over> hand_over_method{3};
inline constexpr rpc_method<question, summary> ask_method{5};

/// The program around a shipping::basic_node: it gets the node's events, and greets and calls other nodes.
///
/// All calls come on the environment's executor. Those of follower_events only inform, and diverged() is not called.
template <environment Env>
class basic_program : public follower_events {
 public:
  using about = replicated::member_event::about;

  /// The default calls to other nodes name `cluster` in their handshake. `env` must outlive this.
  basic_program(Env& env, std::string cluster) : env_(env), cluster_(std::move(cluster)) {}

  /// Gets each event that an operator should see, such as a change of leader or a damaged file.
  virtual void report(const replicated::member_event& event) = 0;
  /// Records were applied, or the state was replaced.
  virtual void on_applied() {}
  /// The node now leads, is fenced, follows, or has gained or lost its leader.
  virtual void changed() {}
  /// This node has led, and has found another leader of its database. By default that is reported as trouble.
  virtual void split_brain(const std::string& text) { report({about::leader, true, "split brain: " + text}); }

  // --- These return the pause before the next attempt. An exception stops the node.

  /// No address has served this follower. Returns the pause before the next attempt. An exception stops the node.
  virtual duration cannot_follow(const std::vector<failure>& failures) = 0;
  /// The state has reported a full disk. Returns the pause before the next attempt: by default 1 s, after a report.
  virtual duration cannot_apply(const system_error& reason) {
    report({about::own_trouble, true, std::string("cannot apply records: ") + reason.what()});
    return std::chrono::seconds(1);
  }
  /// A snapshot was not written, so the log grows. Returns the pause before the next attempt: by default 10 s, after a
  /// report.
  virtual duration cannot_snapshot(const system_error& reason) {
    report({about::snapshot, true, std::string("no snapshot was taken, so the log grows: ") + reason.what()});
    return std::chrono::seconds(10);
  }

  // --- following

  /// The handshake options with which this follower connects to a leader.
  virtual channel_options hello_to_leader() = 0;
  /// Runs after the handshake. @return the leader's lineage. @throws runtime_error: either side refuses the other.
  virtual awaitable<lineage> greet(basic_channel<Env>& leader) = 0;
  /// Saves the records after `shared`, which the leader lacks, before the node truncates them. @throws to keep them.
  /// The state has them all, unless basic_store::holds(). If it has none of them then, the node saves them itself.
  virtual awaitable<void> give_up(index_t shared) = 0;
  /// What this node does with writes that its leader lacks. By default it truncates them only for a later epoch.
  [[nodiscard]] virtual lost_writes rule_for_lost_writes() const { return lost_writes::kept; }
  /// A snapshot begins to arrive. The node stores it, so by default this does nothing.
  awaitable<void> snapshot_begin(position, std::uint64_t) override { co_return; }

  // --- calls to another node. They return nothing if it cannot be reached, is stopping, or does not lead.

  /// Calls basic_node::answer(). @return an empty summary if that node lacks the call; the next three then replace it.
  virtual awaitable<std::optional<summary>> consult(std::string endpoint, question request) {
    rpc_client_options options = options_for(endpoint);
    options.connect_timeout = options.rpc.silence_limit = patience_;
    basic_rpc_client<Env> other(env_, options);
    other.extend_timeouts(patience_);
    const rpc_result<summary> got = co_await other.call(ask_method, request, patience_);
    if (got.ok()) co_return got.value();
    throw_refusal(got);
    const error_code why = other.is_connected() ? got.code() : other.report().error;
    if (why == errc::unknown_method || why == errc::wrong_cluster || why == errc::not_lockstep) co_return summary();
    co_return std::nullopt;
  }
  /// Calls basic_node::meet() on a node that lacks consult(). Returns nothing if that node cannot be reached.
  virtual awaitable<std::optional<standing>> meet(std::string endpoint, standing own_status) {
    return call_peer(std::move(endpoint), meet_method, std::move(own_status));
  }
  /// Asks a leader that lacks consult() for its last record. Returns nothing if it cannot be reached or does not lead.
  virtual awaitable<std::optional<position>> last_of(std::string endpoint) {
    return call_peer(std::move(endpoint), last_method, rpc_nothing());
  }
  /// Calls basic_node::yield_to() on a leader that lacks consult(). Returns nothing if it cannot be reached or does not
  /// lead.
  virtual awaitable<std::optional<handed_over>> hand_over(std::string endpoint, claim successor) {
    return call_peer(std::move(endpoint), hand_over_method, std::move(successor));
  }

 protected:
  /// The connection to a node's service(). @throws error: invalid.
  basic_rpc_client<Env>& peer_at(const std::string& endpoint) {
    return peers_.try_emplace(endpoint, env_, options_for(endpoint)).first->second;
  }

 private:
  template <environment>
  friend class basic_node;

  [[nodiscard]] rpc_client_options options_for(const std::string& where) const {
    const std::optional<address> parsed = address::parse(where);
    if (!parsed) throw error(fault::invalid, "the other node has no address");
    rpc_client_options options({*parsed}, peers_purpose, cluster_);
    options.waits_for_server = false;
    return options;
  }
  template <class Result>
  static void throw_refusal(const rpc_result<Result>& got) {
    const auto kind = static_cast<fault>(got.remote_code());
    if (got.code() == errc::remote_failure && kind != fault::not_leader && kind != fault::unavailable) {
      throw error(kind, got.text());
    }
  }

  template <class Arguments, class Result>
  awaitable<std::optional<Result>> call_peer(std::string where, rpc_method<Arguments, Result> method, Arguments given) {
    basic_rpc_client<Env>& other = peer_at(where);
    const rpc_result<Result> got = co_await other.call(method, given, std::chrono::seconds(10), rpc_repeat::always);
    if (got.ok()) co_return got.value();
    throw_refusal(got);
    // A node of an earlier version may still lead.
    if (!other.is_connected() && other.report().error == errc::unknown_method) {
      throw error(fault::refused, "the node at " + where + " runs an earlier version, which cannot hand over");
    }
    co_return std::nullopt;
  }

  Env& env_;
  const std::string cluster_;
  duration patience_ = node_options().request_timeout;  // the node sets it
  std::map<std::string, basic_rpc_client<Env>> peers_;
};

}  // namespace lockstep::shipping

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::basic_program<lockstep::real::env>;
#endif
