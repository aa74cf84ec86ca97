// replicator: orders a node's records and applies them to its state: as a leader with followers, or by Raft.
#pragma once

#include "prkdb/core/members.hpp"
#include "prkdb/core/status.hpp"
#include "prkdb/environment.hpp"
#include "prkdb/node/protocol.hpp"

#include <lockstep/log/append_log.hpp>
#include <lockstep/rpc/server.hpp>
#include <lockstep/service/batch_format.hpp>

namespace lockstep::prkdb {

class membership;
class node;
using change_log = basic_append_log<env>;

inline constexpr const char* no_room_text = "cannot write: No space left on device, except for RocksDB's reserve";

/// The origin of a write. Clients get equal shares of a busy leader, which refuses what could not end by the deadline.
struct writer {
  std::uint64_t client = 0;
  time_point deadline = time_point::max();

  /// @param connection  any object that stands for the client.
  static writer of(const void* connection, time_point until) { return {std::hash<const void*>()(connection), until}; }
};

class replicator {
 public:
  virtual ~replicator() = default;

  virtual awaitable<void> open() = 0;
  virtual channel_options hello() = 0;
  virtual void serve_on(basic_server<env>& listener) = 0;
  /// Runs until close(), or a failure of the disk.
  virtual awaitable<void> run() = 0;
  virtual awaitable<void> close() = 0;

  virtual change_log& log() = 0;
  /// The mutations in a data record of the log.
  virtual bytes_view payload_of(const record& one) = 0;
  virtual position applied() = 0;
  /// False while the log is applied anew, when a read would see an old state.
  virtual bool is_rebuilt() { return true; }
  /// When records were last applied, or have last moved between this node and another.
  virtual time_point progressed_at() = 0;
  /// Distinguishes this database from those of other regions.
  virtual std::uint64_t database() = 0;

  virtual bool leads() = 0;
  /// Empty: not known.
  virtual std::string leader_address() = 0;
  /// Completes when the record is acknowledged and applied here. @return nothing: it was rejected. @throws error.
  virtual awaitable<std::optional<position>> commit(bytes_view record, writer by) = 0;
  /// Commits the first of `records` with one wait, and answers as lockstep/service/batch_format.hpp says.
  virtual awaitable<void> commit_many(std::span<const bytes_view> records, replicated::batch_answers& answers,
                                      writer by) = 0;
  /// Completes when the state has all acknowledged writes. @throws error.
  virtual awaitable<void> barrier() = 0;
  /// Whether a leader has applied all records of the leaders before it.
  virtual bool is_current() = 0;
  /// Whether the leader lacks this record, which this node has not applied. False if that cannot be found out.
  virtual awaitable<bool> will_never_reach(position at) = 0;
  /// @return why writes may be missing; empty: none is.
  virtual awaitable<std::string> promote(bool forces) = 0;
  /// Fences this leader in favour of `successor`, whose epoch it chooses. @throws error.
  virtual awaitable<handed_over> hand_over(claim successor) = 0;
  /// Takes note of another node's role and history, and returns this node's.
  virtual awaitable<standing> meet(const standing& other) = 0;

  /// See shipping::basic_node::answer().
  virtual awaitable<shipping::summary> answer(const shipping::question& /*asked*/, const std::string& /*seen_at*/) {
    throw error(fault::unavailable, "this node is a member of a cluster");
  }

  /// Null outside a cluster.
  virtual membership* members() { return nullptr; }
  /// Outside a cluster: this node and those that it knows. The ones that count have member_entry::votes.
  virtual member_list known_members() { return {}; }
  /// Outside a cluster: see shipping::basic_node::retire(). @throws error.
  virtual awaitable<std::string> retire(std::string /*name*/) { co_return std::string(); }

  /// Fills in epoch, fenced, followers, a follower's drift, and the error of a node that cannot do its work.
  virtual void describe(node_status& into) = 0;
};

std::unique_ptr<replicator> make_log_replicator(node& of);
std::unique_ptr<replicator> make_cluster_replicator(node& of);

}  // namespace lockstep::prkdb
