// The interface between the service layer and a way of replication.
#pragma once

#include "lockstep/flow/detail/leader_intake.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/service/detail/rules.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/service/session_table.hpp"
#include "lockstep/state/change_feed.hpp"
#include "lockstep/state/detail/peer_facts.hpp"
#include "lockstep/state/group_answer.hpp"
#include "lockstep/state/group_id.hpp"

#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

namespace lockstep::replicated {

namespace detail {

/// A member's sessions<Machine>, without the machine's type.
struct machine_access {
  const session_table* table = nullptr;
  std::function<std::optional<std::uint64_t>(std::uint64_t now_ns)> next_expiry_ns;
  service_rules* service = nullptr;                                 ///< null unless the machine is a service's
  std::function<void(bytes_view query, byte_buffer& answer)> read;  ///< empty unless it is a readable_machine
  change_feed* feed = nullptr;                                      ///< null unless it is a publishing_machine
};

/// 1: own limits of sessions, ticks and upgrades. history, grace: records of those names. Spaces separate the words.
inline constexpr std::string_view member_features = "1 history grace";

/// What a member knows: its features and a line feed, then a service's shape, if any.
inline std::string announcement_of(const machine_access& machine) {
  return std::string(member_features) + "\n" + (machine.service ? machine.service->own().text() : "");
}

}  // namespace detail

/// A member as its engine sees it. It is cheap enough for each request.
struct engine_status {
  node_id id = 0;
  node_id leader = 0;  ///< 0: none is known
  epoch_t term = 0;
  position applied;
  bool has_state = false;       ///< the machine may be read
  bool is_established = false;  ///< this member leads, and has applied all records of earlier terms
  bool has_stopped = false;
  bool followers_read = false;      ///< read_barrier() works on any member, not only on the leader
  index_t members_index = 0;        ///< changes with the members
  std::uint64_t announcements = 0;  ///< changes with their announcements
  group_id history = 0;             ///< the service layer names it in a record; 0: the service draws an id
  /// This member leads and has applied its log, and its next record will establish it. The service layer writes that.
  bool owes_first_record = false;
  bool may_lack_records = false;  ///< with owes_first_record: a client may have seen records that the log lacks
  index_t index_base = 0;         ///< `applied` and last_index() exceed the indexes that the machine sees by this
  bool has_predecessor = false;   ///< the group was restored from another one, and uses its indexes again
};

/// What the service layer needs from a way of replication.
///
/// An engine orders records, and each of its members applies them to one machine with sessions. It may have these
/// faults:
///
/// - Two members may each believe that they lead, and a member may name a leader that is gone.
/// - A proposal with an unknown outcome may be applied later. Sessions make its repetition harmless.
/// - A snapshot may replace the state at any suspension.
/// - A change of leader may lose applied records, in the cases that docs/engines.md names. The engine then says so
/// before
///   its leader is established, and the service begins a new history. That ends all sessions, and gives each watch a
///   gap.
///
/// It must not confirm a record that it has not applied, or order a record in another term than that of its proposal.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_engine {
 public:
  virtual ~basic_engine() = default;

  // --- as serve() calls them

  /// The server's handshake options: this member's identity and its admission check.
  [[nodiscard]] virtual channel_options hello() const = 0;
  /// Registers the connections between members with a server. The service layer registers those of clients.
  virtual void serve_on(basic_server<Env>& port) = 0;
  /// Takes part in the group until close(), and throws the error that has stopped the member.
  virtual awaitable<void> run() = 0;
  /// Stops taking part, ends the pending calls, and closes the files.
  virtual awaitable<void> close() = 0;

  // --- state

  /// The member's role and progress. It is called for each request, so it must be cheap.
  [[nodiscard]] virtual engine_status status() const = 0;
  /// Waits until status() may have changed, for notify_changed(), or until `deadline`. @return no error; closed.
  virtual awaitable<error_code> changed(time_point deadline) = 0;
  /// Wakes all callers of changed().
  virtual void notify_changed() = 0;
  /// The text for a client that needs the leader, if this member is none.
  [[nodiscard]] virtual std::string why_not_leading(const char* usual) { return usual; }
  /// The current members, with the addresses to which requests are forwarded.
  [[nodiscard]] virtual const std::map<node_id, std::string>& addresses() const = 0;
  /// What the other members that apply records have announced about their features and their service's shape.
  [[nodiscard]] virtual std::vector<detail::announcement> announcements() const = 0;
  /// Whether this node knows that it is no longer a member. With fixed members that never happens.
  [[nodiscard]] virtual bool is_removed() const { return false; }
  /// Why a read would only wait here. Empty: it may succeed.
  [[nodiscard]] virtual std::string why_stalled() const { return {}; }
  /// The log time that this member's clock shows at `now`, on a follower too. 0: it is not known.
  [[nodiscard]] virtual std::uint64_t shown_time_ns(time_point /*now*/) const { return 0; }
  /// Called after each change, before the service layer acts on it.
  virtual void look() {}

  // --- on an established leader

  /// The log time that a record would get at `now`, by which timers and sessions expire.
  [[nodiscard]] virtual std::uint64_t log_time_ns(time_point now) = 0;
  /// The size of the largest record that propose() accepts.
  [[nodiscard]] virtual std::size_t max_record_bytes() const = 0;
  /// Commands wait for their turn here before they are proposed.
  [[nodiscard]] virtual lockstep::detail::leader_intake<Env>& intake() = 0;
  /// Completes when the record is applied here. @throws system_error: closed.
  virtual awaitable<group_answer> propose(bytes_view record, duration limit) = 0;
  /// Takes records up to the first that would need a wait or a refusal, and appends the results of those that it has
  /// applied, as service/batch_format.hpp specifies. @return how many it has taken.
  virtual awaitable<std::size_t> propose_many(std::span<const bytes_view> records, byte_buffer& results,
                                              duration limit) = 0;
  /// The index after which the next record is appended. Each member is also asked before run().
  [[nodiscard]] virtual index_t last_index() const = 0;
  /// Waits until a read of the machine is linearizable.
  /// @param may_refer  the caller has other members to try, so this may give up early.
  virtual awaitable<error_code> read_barrier(duration limit, bool may_refer) = 0;

  // --- operators

  /// Carries out change_method, transfer_method or snapshot_method, or refuses it with the reason.
  virtual awaitable<group_answer> operate(std::uint32_t method, bytes_view arguments, duration limit) = 0;
  /// Whether operate() takes that method on a follower too.
  [[nodiscard]] virtual bool operates_anywhere(std::uint32_t /*method*/) const { return false; }
  /// The member's answer to member_view_method, including why it is not ready.
  [[nodiscard]] virtual member_view view() = 0;
  /// See basic_append_log::writes_directly().
  [[nodiscard]] virtual bool writes_directly() const { return false; }
  /// The member's metrics in Prometheus' text format.
  [[nodiscard]] virtual std::string metrics_text() = 0;
  /// Reports the events that the engine derives from its state. @return when to call it again without a change.
  virtual time_point report_events(time_point /*now*/) { return time_point::max(); }
};

}  // namespace lockstep::replicated
