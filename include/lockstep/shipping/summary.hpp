// summary: what a shipping node tells another about its log and its role, and how two logs compare. Pure.
// docs/formats.md has the encoding.
#pragma once

#include "lockstep/shipping/lineage.hpp"

#include <map>

namespace lockstep::shipping {

/// shipping/succession.hpp has the transitions.
enum class phase : std::uint8_t {
  following,
  leading,
  comparing,  ///< it has led last, and asks the others before it takes writes
  waiting,    ///< that comparison has stopped it; it compares again each second
  fencing,    ///< it collects promises for a new epoch
  fetching,   ///< it has enough, copies the best log, and begins that epoch
};

/// Whether promote() has begun a leader's reign since its process started, and whether another member took part.
enum class mandate : std::uint8_t { none, alone, backed };

/// What a node does with writes that its leader lacks. It always saves them.
enum class lost_writes : std::uint8_t {
  kept,      ///< it truncates them only for a later epoch
  judged,    ///< basic_program::give_up() decides
  merged,    ///< it truncates them, and the program hands them to the leader, so two histories never conflict
  unwanted,  ///< it truncates them, and no leader fetches them
};

/// As much of a node's log as another node needs to compare it with its own.
struct history {
  lineage leaders;
  position last;
  position last_write;     ///< the last record that is no claim; its chain is 0 if it is compacted
  bool is_filled = false;  ///< false: it is empty, or has been and still lacks records, so it counts for no promotion

  /// Whether this log has the record `wanted` of `other`, judging by the epochs alone; see summary::has_forked.
  [[nodiscard]] bool has(const position& wanted, const history& other) const {
    if (wanted.index == 0) return last.index != 0 || other.last.index == 0;
    return wanted.index <= last.index && wanted.epoch <= last.epoch && !leaders.contradicts(wanted) &&
           wanted.index <= leaders.last_shared(other.leaders).value_or(wanted.index);
  }
  /// Whether this log has all writes of `other`, in the same way.
  [[nodiscard]] bool has_writes_of(const history& other) const { return has(other.last_write, other); }
  /// A key that is greater for the log with the later write. Claims do not count: a leader that took no write has no
  /// better log for it.
  [[nodiscard]] auto rank() const {
    return std::tuple(last_write.epoch, last_write.index, last_write.chain, last.index != 0);
  }
};

/// What a node reports about its own time as the leader.
struct leadership {
  mandate by = mandate::none;
  bool owns_latest = false;  ///< the latest claim in its log is its own
  /// It leads, has acknowledged a write since it began to, and takes more. Or it is in conflict with the receiver.
  bool is_serving = false;
  bool is_stopping = false;
  position durable;
  index_t replicated = 0;  ///< the last record that any connected follower has
};

/// What a leader remembers of a follower since it began to lead.
struct known_follower {
  seat is;
  index_t acknowledged = 0;
  bool is_connected = false;
};

/// The members with which a leader has been in conflict, and their latest claims then.
using rivals = std::map<std::string, claim>;

/// The part of a summary that only nodes exchange which know rules.
struct summary_details {
  std::uint64_t directory = 0;     ///< see seat
  bool holds = false;              ///< it applies only records that are acknowledged
  bool is_confirmed = false;       ///< it knows that its latest claim is; see group_rule
  position kept;                   ///< its last write that a client may have seen
  bool has_older_members = false;  ///< its group may have a member that knows no rules
  std::vector<known_follower> followers;
  lockstep::detail::trailing<rivals> in_conflict{};  ///< only for a receiver that can read it
};

/// What a shipping node tells another about its log and its role.
struct summary {
  /// Drawn at each start; even if the node knows rules. 0: a node of 0.3.0 or earlier, of which little is known.
  std::uint64_t instance = 0;
  std::string name;
  std::string address;  ///< empty: it cannot be called
  phase is = phase::following;
  history log;
  /// It and the receiver have different writes where their epochs agree, so a leader has lost records.
  bool has_forked = false;
  claim promised;  ///< it follows no leader of an earlier epoch, and no other one of this epoch
  leadership leader;
  bool has_leader = false;
  std::uint64_t leader_instance = 0;  ///< if it has one
  std::string referral;               ///< of a deposed leader: where its successor is
  lost_writes rule = lost_writes::kept;
  std::uint64_t min_followers = 0;            ///< what it would require as the leader
  std::map<std::string, std::string> others;  ///< the members that it knows, and their addresses
  lockstep::detail::trailing<summary_details> details{};

  /// See summary_details::kept.
  [[nodiscard]] const position& kept() const noexcept { return details ? details->kept : log.last_write; }
  /// See summary_details::holds.
  [[nodiscard]] bool holds() const noexcept { return details && details->holds; }
  /// Whether its leader acknowledges by options that no record holds, as releases up to 0.4.0 do.
  [[nodiscard]] bool goes_by_options() const noexcept {
    return !latest().rule && (!details || details->has_older_members);
  }
  /// The last claim in the node's log.
  [[nodiscard]] const claim& latest() const noexcept { return log.leaders.latest; }
  /// The node's promise if that has a later epoch than latest(), otherwise latest().
  [[nodiscard]] const claim& highest() const noexcept { return promised.epoch > latest().epoch ? promised : latest(); }
  /// Whether both have the same database, or one of them has none yet.
  [[nodiscard]] bool may_share_database(const summary& other) const noexcept {
    return latest().database == other.latest().database || latest().database == 0 || other.latest().database == 0;
  }
  /// Whether the node runs an earlier release, which sends no summary of its own.
  [[nodiscard]] bool is_legacy() const noexcept { return instance == 0; }
  /// Whether the node leads and has finished comparing itself with the others.
  [[nodiscard]] bool leads() const noexcept { return is == phase::leading; }
  /// Whether the node has led last, and has not yet found out whether it may go on.
  [[nodiscard]] bool is_returning() const noexcept { return is == phase::comparing || is == phase::waiting; }
  /// Whether the node's promotion is under way.
  [[nodiscard]] bool is_candidate() const noexcept { return is == phase::fencing || is == phase::fetching; }
};

/// The request of basic_program::consult(). The answer is the other node's summary.
struct question {
  summary from;
  claim wanted;  ///< asks for a promise, unless its epoch is 0
};

}  // namespace lockstep::shipping
