// node_links: the connections of a Raft node with the other members.
//
// Every node dials every other member, so a pair usually has two connections, and one is enough. A node receives on
// all of them. It sends on the primary: the one that it opened itself, if there is one. While that carries many bytes,
// heartbeats and votes go over both. Over node_options::connect a pair keeps only one connection, to save memory. If
// both have dialled, that of the lower id stays.
//
// node/dialling.hpp opens connections, this file keeps them, and node/replication.hpp sends and receives on them.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/raft/detail/commit_delay.hpp"
#include "lockstep/raft/detail/node/admission.hpp"
#include "lockstep/raft/detail/node/connection.hpp"
#include "lockstep/raft/detail/node/snapshot_transfer.hpp"
#include "lockstep/raft/member_change.hpp"

#include <list>
#include <map>
#include <optional>
#include <string>

namespace lockstep::raft::detail {

template <environment Env>
class node_links {
 public:
  node_links(node_context<Env>& context, node_snapshots<Env>& snapshots, node_admission<Env>& admission)
      : node_(context),
        snapshots_(snapshots),
        admission_(admission),
        incarnation_(process_features(context.env().random())),
        recipient_(context, snapshots),
        primary_changed_(context.env().get_executor()),
        delayed_commits_(context.env(), [this](time_point now) { return wake_for_delayed_commits(now); }),
        connections_(context.env().get_executor()) {}

  /// Keeps the connections in line with the configuration and the group's id, until the node stops.
  awaitable<void> run();
  awaitable<void> serve(basic_channel<Env>& from);
  awaitable<void> serve(any_channel& from);
  [[nodiscard]] channel_options hello() const;
  /// Aborts all connections, and waits until they have ended.
  awaitable<void> close();

  /// Sends one of the core's messages. Drops it if its receiver is not connected.
  void send(const message& out);

  /// Tells the core of long frames that make progress. Call it before the core judges silence.
  void report_transfers();
  [[nodiscard]] time_point flowed_at() const;
  [[nodiscard]] bool connected(node_id id) const;
  /// Whether this node leads, and many bytes are on their way to that follower.
  [[nodiscard]] bool has_backlog(node_id id) const {
    const progress* const known = node_.core().progress_of(id);
    return known && (known->state() == progress::state_t::snapshot || known->in_flight().bytes() > brief_bytes);
  }
  /// See hearing_test.
  [[nodiscard]] bool hears(node_id id) const;
  /// Fills in the fields that concern other nodes.
  void describe(node_status& status) const;
  /// Whether that node's last report said so; see node/admission.hpp.
  [[nodiscard]] bool catches_up(node_id id) const { return remotes_.contains(id) && remotes_.at(id).catches_up; }
  /// Why that node has ended its last connection, if it has given a reason.
  [[nodiscard]] std::string refusal_of(node_id id) const {
    return remotes_.contains(id) ? remotes_.at(id).refusal : "";
  }
  /// Tells the leader why this node stops.
  void refuse_leader(const std::string& why);
  /// Looks at the node at the new address. @return objection_to_newcomer(); nothing if no node answers within `limit`.
  awaitable<std::string> examine(change wanted, duration limit);
  /// Whether that member of this group answers at that address.
  awaitable<bool> answers_at(node_id id, std::string at);

  // --- for node_repair, in node/records.hpp

  /// The connected nodes that fetch() can ask.
  [[nodiscard]] id_set sources() const;
  /// Returns what that node sends as the records after `before`, unverified. One call at a time.
  awaitable<byte_buffer> fetch(node_id from, position before, std::uint8_t request = records_frame::request);
  /// Like fetch(), but tells a missing answer from an empty one.
  awaitable<std::optional<byte_buffer>> ask(node_id from, position before, std::uint8_t request);
  /// Connects to these members, although the log does not name them.
  void begin_mending(std::map<node_id, std::string> members);
  void end_mending();
  [[nodiscard]] bool has_ignored_leader() const noexcept { return has_ignored_leader_; }

 private:
  using connection = node_connection<Env>;

  static constexpr std::size_t brief_bytes = 8 << 10;  // less than a heartbeat interval at 1 Mbit/s

  struct remote {
    remote(node_links& of, node_id its_id) : id(its_id), snapshot(of.node_, of.snapshots_, its_id) {}

    void abort_connections() {
      for (connection& each : connections) each.channel().abort();
    }

    node_id id;
    std::string where;                             // its address; empty: unknown
    std::optional<typename Env::timer> reconnect;  // set while dial() runs
    std::list<connection> connections;             // the primary is first
    std::uint64_t incarnation = 0;                 // identifies its process while a connection is open
    std::optional<time_point> last_message;
    std::optional<duration> round_trip;  // the shortest time that connecting has taken
    std::string trouble;                 // see member_status::trouble
    std::string refusal;                 // see refusal_of()
    bool catches_up = false;
    bool is_backlogged = false;                        // many bytes were on their way to it when this node last led
    typename basic_append_log<Env>::read_place place;  // the next record to ship
    position shipped;                                  // the record before that
    index_t ever_shipped = 0;                          // the greatest index so far
    index_t damaged = 0;                               // it gets a snapshot in place of this record
    commit_delay delay;
    time_point commit_due = time_point::max();  // while ship() delays a commit
    snapshot_sender<Env> snapshot;
    std::optional<position> wants_after;  // it has asked for the records after this
    std::uint8_t wants_by = 0;            // the kind of that request
  };
  struct pending_fetch {
    node_id from = 0;
    position before;
    std::uint8_t kind = 0;
    bool is_sent = false;
    std::optional<byte_buffer> records;
  };

  struct identity {
    node_id id = 0;       // 0: no node has answered
    group_id group = 0;   // 0: not known
    std::string foreign;  // the error, if it belongs to another cluster
  };

  [[nodiscard]] const std::map<node_id, std::string>& addresses() const {
    return former_members_.empty() ? node_.core().members().addresses : former_members_;
  }

  remote& remote_of(node_id id) { return remotes_.try_emplace(id, *this, id).first->second; }
  void dial_new_members();
  void abort_foreign_connections();
  awaitable<void> dial(remote& peer);
  awaitable<std::unique_ptr<any_channel>> connect(const remote& peer);
  awaitable<std::unique_ptr<any_channel>> connect_at(node_id id, std::string at);
  awaitable<identity> identify(std::string at, duration limit);
  [[nodiscard]] bool yields_to(const remote& peer) const { return node_.options().connect && peer.id < node_.id(); }
  [[nodiscard]] channel_options hello_to(node_id id) const;
  [[nodiscard]] std::optional<refusal> admit(const peer_info& peer) const;
  void require_admitted(const peer_info& peer) const;
  awaitable<void> run_connection(remote& peer, any_channel& over, opened_by opener);
  void report_disconnect(node_id id);
  void report_refusal(node_id id);
  [[nodiscard]] member_status status_of(node_id id, index_t last) const;

  // node/replication.hpp
  awaitable<void> ship(remote& peer, connection& via);
  bool must_overtake(remote& peer, const message& out);
  bool delays_commit(remote& peer, const append_plan& plan);
  time_point wake_for_delayed_commits(time_point now);
  std::optional<message> read_append(remote& peer, const append_plan& plan);
  awaitable<void> receive(remote& peer, connection& via);

  // node/other_frames.hpp
  void after_message(remote& peer, connection& via, const message& in, const step_result& result);
  awaitable<void> on_snapshot_frame(remote& peer, connection& via, const frame_view& frame);
  void take_report(node_id from, bytes_view bytes);
  void on_group_notice(remote& peer, connection& via, const frame_view& frame);
  bool is_intact(const record_batch& records, const position& before);
  void on_damaged(index_t index, const std::exception_ptr& failure);
  bool may_ship(remote& peer, connection& via);
  void refuse(remote& peer, connection& via, errc cause, const std::string& why);
  void tell_if_removed(const remote& peer, connection& via);

  // node/records.hpp
  [[nodiscard]] time_point flowed_at(node_id id) const;
  [[nodiscard]] bool has_records_frame(const remote& peer) const {
    return peer.wants_after || (fetching_ && fetching_->from == peer.id && !fetching_->is_sent);
  }
  awaitable<void> send_records_frame(remote& peer, connection& via);
  void on_records_frame(remote& peer, const frame_view& frame);
  void ignore(const frame_view& frame);

  node_context<Env>& node_;
  node_snapshots<Env>& snapshots_;
  node_admission<Env>& admission_;
  const std::uint64_t incarnation_;  // identifies this process; the handshake carries it in `features`
  snapshot_recipient<Env> recipient_;
  std::map<node_id, remote> remotes_;  // never shrinks, so references stay valid
  std::optional<time_point> last_leader_message_;
  std::string last_refusal_;
  std::unique_ptr<pending_fetch> fetching_;
  std::map<node_id, std::string> former_members_;
  bool has_ignored_leader_ = false;
  bool has_delayed_ = false;  // a commit, since the last sweep of delayed_commits_
  wait_list primary_changed_;
  lockstep::detail::alarm<Env> delayed_commits_;
  gate connections_;
};

// --- handshakes

template <environment Env>
channel_options node_links<Env>::hello() const {
  const node_options& options = node_.options();
  channel_options made = options.channel;
  made.cluster = options.cluster;
  made.node = node_.id();
  made.features = incarnation_;
  if (made.keepalive == duration(0)) made.keepalive = options.core.election_timeout / 2;
  made.admit = [this, custom = options.channel.admit](const peer_info& peer) {
    std::optional<refusal> refused = admit(peer);
    return refused || !custom ? refused : custom(peer);
  };
  return made;
}

template <environment Env>
channel_options node_links<Env>::hello_to(node_id id) const {
  channel_options made = hello();
  made.purpose = node_.options().purpose;
  made.expected_node = id;
  if (made.idle_timeout == duration(0)) {
    // Only missing keepalives reveal that a quiet leader has failed, so the timeout is short then. See quiesce_after.
    const core_options& times = node_.options().core;
    made.idle_timeout = times.election_timeout * (times.quiesce_after == instant() ? 10 : 2);
  }
  return made;
}

// Rejects a second process that uses a connected node's id. A restarted node is rejected too until its old connections
// close, so that stale messages cannot arrive after new ones.
template <environment Env>
std::optional<refusal> node_links<Env>::admit(const peer_info& peer) const {
  const auto known = remotes_.find(peer.node);
  if (known == remotes_.end() || known->second.connections.empty()) return std::nullopt;
  if (known->second.incarnation == peer.features) return std::nullopt;
  return refusal(errc::wrong_node, "another process is connected as node " + std::to_string(peer.node) +
                                       ": either two nodes use this id, or the node has just restarted");
}

// Another incarnation may have connected during the handshake, and node_options::connect has no handshake.
template <environment Env>
void node_links<Env>::require_admitted(const peer_info& peer) const {
  if (const auto refused = admit(peer)) throw system_error(refused->cause, refused->reason);
}

// --- open connections

template <environment Env>
awaitable<void> node_links<Env>::serve(basic_channel<Env>& from) {
  from.track_flow();
  channel_adaptor<basic_channel<Env>&> adapted(from);
  co_await serve(adapted);
}

template <environment Env>
awaitable<void> node_links<Env>::serve(any_channel& from) {
  if (from.peer().node == 0 && knows_groups(from.peer().features)) {  // see examine()
    group_notice notice;
    notice.group = node_.group();
    const encoded_words words = notice.encode();
    co_await from.send(group_notice::kind, words.view());
    co_return;
  }
  if (from.peer().node == 0) throw system_error(errc::wrong_node, "only members may open a Raft connection");
  if (node_.stopped()) throw system_error(errc::closed);
  require_admitted(from.peer());
  remote& peer = remote_of(from.peer().node);
  if (peer.reconnect) peer.reconnect->cancel();  // the peer is up, so dial it now
  // The peer opens one connection at a time, so its earlier ones are dead.
  for (connection& each : peer.connections) {
    if (!each.is_outbound() || yields_to(peer)) each.channel().abort();
  }
  co_await run_connection(peer, from, opened_by::peer);
}

template <environment Env>
awaitable<void> node_links<Env>::run_connection(remote& peer, any_channel& over, opened_by opener) {
  const gate::holder inside(connections_);
  peer.incarnation = over.peer().features;
  std::list<connection>& all = peer.connections;
  const auto via = all.emplace(opener == opened_by::this_node ? all.begin() : all.end(), node_, over, opener);
  std::exception_ptr failure;
  try {
    task_group tasks(node_.env().get_executor());
    (void)via->try_announce_group();
    tasks.spawn(receive(peer, *via));
    tasks.spawn(via->send_queued());
    tasks.spawn(ship(peer, *via));
    co_await tasks.join_passing_cancellation();
  } catch (const system_error& error) {
    node_.note_if_disk_full(error);  // a received snapshot may not fit; the leader keeps retrying
    failure = std::current_exception();
  } catch (...) {
    failure = std::current_exception();
  }
  if (via->refused()) failure = via->refused();
  all.erase(via);
  if (all.empty()) node_.facts().forget(peer.id);
  if (fetching_ && fetching_->from == peer.id) fetching_->is_sent = false;  // it may be lost
  report_disconnect(peer.id);
  primary_changed_.notify_all();
  node_.notify_changed();
  if (failure) std::rethrow_exception(failure);
}

template <environment Env>
void node_links<Env>::report_disconnect(node_id id) {
  node_.driver().post([this, id] {
    node_.driver().step([&]() -> const effects& { return node_.core_for_step().disconnected(id, node_.now()); });
  });
}

template <environment Env>
void node_links<Env>::report_refusal(node_id id) {
  if (node_.core().leader() != id) return;
  node_.driver().post([this, id] {
    node_.driver().step([&]() -> const effects& { return node_.core_for_step().refused_by(id, node_.now()); });
  });
}

template <environment Env>
awaitable<void> node_links<Env>::close() {
  for (auto& [id, peer] : remotes_) peer.abort_connections();
  delayed_commits_.stop();
  co_await connections_.join();
  co_await delayed_commits_.join();
}

// --- status

template <environment Env>
bool node_links<Env>::connected(node_id id) const {
  const auto found = remotes_.find(id);
  return found != remotes_.end() && !found->second.connections.empty() && !found->second.connections.front().refused();
}

template <environment Env>
void node_links<Env>::describe(node_status& status) const {
  status.refused = last_refusal_;
  status.damaged = node_.health().damaged();
  if (last_leader_message_ && !node_.leads()) status.leader_silent_for = node_.env().now() - *last_leader_message_;
  node_.core().members().for_each_member([&](node_id id) {
    if (id != node_.id()) status.members.push_back(status_of(id, status.core.last));
  });
}

template <environment Env>
member_status node_links<Env>::status_of(node_id id, index_t last) const {
  const configuration& members = node_.core().members();
  member_status made;
  made.id = id;
  made.votes = members.voters.contains(id);
  made.connected = connected(id);
  made.catches_up = catches_up(id);
  made.has_full_priority =
      node_.facts().has(id, trait::has_full_priority) && !node_.facts().has(id, trait::is_unusable);
  if (const auto where = members.addresses.find(id); where != members.addresses.end()) made.address = where->second;
  if (const auto peer = remotes_.find(id); peer != remotes_.end()) {
    if (peer->second.last_message) made.silent_for = node_.env().now() - *peer->second.last_message;
    made.trouble = peer->second.trouble;
  }
  if (const progress* const known = node_.core().progress_of(id)) {
    made.state = known->state();
    made.match = known->match();
    made.lag = last - std::min(last, made.match);
  }
  return made;
}

}  // namespace lockstep::raft::detail

#include "lockstep/raft/detail/node/dialling.hpp"
#include "lockstep/raft/detail/node/other_frames.hpp"
#include "lockstep/raft/detail/node/records.hpp"
