// fixed_ordering: what a leader with followers and the sequencer are to the rest of a member. They order records.
// The untyped members and the service (service/detail/fixed_engine.hpp) are two adapters over it.
#pragma once

#include "lockstep/state/detail/member_parts.hpp"
#include "lockstep/state/log_role.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

namespace lockstep::detail {

template <environment Env>
class fixed_ordering {
 public:
  virtual ~fixed_ordering() = default;

  [[nodiscard]] virtual channel_options hello() const = 0;
  virtual void serve_on(basic_server<Env>& port) = 0;
  virtual awaitable<void> run() = 0;
  virtual awaitable<void> close() = 0;
  [[nodiscard]] virtual member_parts<Env>& parts() noexcept = 0;
  [[nodiscard]] virtual std::string not_ready() = 0;
  [[nodiscard]] virtual std::string metrics_text() = 0;
  /// Called when role() or leader() may have changed without an event.
  std::function<void()> on_change;

  // --- the way into the log

  [[nodiscard]] virtual log_role role() = 0;
  /// This member only while it appends; 0: none is known.
  [[nodiscard]] virtual node_id leader() = 0;
  [[nodiscard]] virtual std::size_t max_command_bytes() const = 0;
  /// Appends the command now, at the log time of now, or never.
  virtual bool append(bytes_view command) = 0;
  /// Waits until the records up to `last` are acknowledged, and applied here. @return false: the outcome is unknown.
  virtual awaitable<bool> confirm(position last, time_point deadline) = 0;
  /// The last record of this leader's log that is acknowledged, applied or not.
  [[nodiscard]] virtual index_t acknowledged() = 0;

  /// How many members must store a write, this leader included.
  [[nodiscard]] virtual std::size_t copies() { return parts().room().copies(); }
  /// Whether that member is among those that may. A follower knows that only of itself.
  [[nodiscard]] virtual bool counts(node_id /*other*/) { return true; }
  /// The members that the log names, with their addresses. They change only with the term.
  [[nodiscard]] virtual std::map<node_id, std::string> recorded_members() { return {}; }

  // --- a change of leader

  /// Whether this leader, which has applied its whole log, has written a command in its term.
  [[nodiscard]] virtual bool has_written() = 0;
  /// If not: whether it may lack records that a client has seen.
  [[nodiscard]] virtual bool may_lack_records() = 0;
  /// Whether this member's state ends with a record of the engine that may follow a loss. An earlier leader may have
  /// used that index for a command.
  [[nodiscard]] virtual bool is_between_histories() { return false; }
  /// Whether that member is connected to this leader, can be promoted, and lacks the record.
  [[nodiscard]] virtual bool is_receiving(node_id /*successor*/, index_t /*record*/) { return false; }
  /// Whether this follower does. It may not have applied the records before that one yet.
  [[nodiscard]] virtual bool receives_long_record() { return false; }
  /// @return as its result, why writes may be missing.
  virtual awaitable<replicated::group_answer> take_lead(bool forces, time_point deadline) = 0;

  // --- backups

  [[nodiscard]] virtual way engine() const noexcept = 0;
  /// The engine's head of a snapshot, for a group that begins with that snapshot at `first`. The same on each call.
  [[nodiscard]] virtual byte_buffer head_of_successor(bytes_view head, const position& first) const = 0;
  /// Whether the state is that of a restored backup, without any command after it.
  [[nodiscard]] virtual bool is_just_restored() const = 0;
};

}  // namespace lockstep::detail
