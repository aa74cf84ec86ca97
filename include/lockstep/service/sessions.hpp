// The group's side of client sessions. service/session_command.hpp has the bytes of the requests.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/service/session_command.hpp"
#include "lockstep/service/session_table.hpp"
#include "lockstep/state/change_feed.hpp"
#include "lockstep/state/state_machine.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <variant>

namespace lockstep::replicated {

/// A state machine that is notified when a session ends. `record` has no payload.
template <class M>
concept session_watcher = requires(M& machine, session_id gone, const entry& record) {
  { machine.session_ended(gone, record) } -> std::same_as<void>;
};

namespace detail {
/// The machine of a raft::service, which has timers and a shape that the group agrees on.
template <class M>
concept service_machine = M::is_service;
}  // namespace detail

/// Wraps a state machine so that each command is applied exactly once, even if its client retries. The machine is given
/// each command's own payload, and a log time that never goes back.
///
/// @code
///   kv::machine keys;                        // any state_machine
///   replicated::sessions machine(keys);            // a state_machine whose entries are session_requests
///   machine.apply(next, response);
/// @endcode
///
/// A client opens a session and numbers its commands. If it gets no answer, it resends the command with the same number
/// to the current leader. The table of responses is part of the state: it is built from the log alone and included in
/// every snapshot.
///
/// If the machine has `void session_ended(session_id gone, const entry& by)`, that is called for each session that
/// ends, before the command that revealed the end is applied. A lock service can release the session's locks there.
///
/// Limits. An expired or evicted session loses its responses. Its commands are then rejected and never applied again,
/// but the client cannot learn the outcome of the last ones.
///
/// Thread safety: none.
template <state_machine Machine>
class sessions {
 public:
  /// Starts with no session.
  /// @param machine  must outlive this, and be changed only through it.
  explicit sessions(Machine& machine) noexcept : machine_(machine) { watch_ends(); }
  sessions(const sessions&) = delete;
  sessions& operator=(const sessions&) = delete;

  /// Appends a session_response. A payload that is not a session_request is answered as malformed and changes nothing.
  void apply(const entry& next, byte_buffer& result);

  /// Writes the table (a u64 length and that many bytes; see session_table.hpp), then the machine's snapshot.
  awaitable<void> snapshot(snapshot_sink& sink);
  /// Replaces the table and the machine's state by what snapshot() has written.
  /// @throws system_error: errc::malformed, errc::truncated, and what the source and the machine throw.
  awaitable<void> restore(snapshot_source& source);

  /// Writes what the members compare: the machine's digest or snapshot, then the table without the bytes of its
  /// responses.
  awaitable<void> digest(snapshot_sink& sink);

  /// Loads the table from the machine's stored mark, and returns the node's part of that mark. The machine's mark
  /// includes the table, so that both are stored at the same record.
  std::optional<std::string> stored() requires stored_machine<Machine>;
  /// Commits the machine with a mark that holds both `mark` and the whole table.
  void commit(std::string_view mark) requires stored_machine<Machine>;
  /// Makes the commits durable, if the machine has a sync() of its own.
  awaitable<void> sync() { return detail::sync_of(machine_); }
  /// The size of the last mark.
  [[nodiscard]] std::size_t mark_bytes() const noexcept { return mark_.size(); }

  /// The machine's version. Members compare their states only if it is equal.
  [[nodiscard]] std::uint64_t compared_format() const noexcept { return detail::format_of(machine_); }
  /// The part of a response that must be equal on all members: its status, and the compared part of the machine's
  /// answer.
  static bytes_view compared_part(bytes_view result) noexcept {
    return result.first(1 + detail::compared_part_of<Machine>(result.subspan(1)).size());
  }

  /// The sessions as of the last applied entry.
  [[nodiscard]] const session_table& table() const noexcept { return table_; }
  /// When a leader must next write a record to expire a session; see session_table::next_expiry_ns().
  [[nodiscard]] std::optional<std::uint64_t> next_expiry_ns(std::uint64_t now_ns) {
    return table_.next_expiry_ns(now_ns);
  }
  /// The feed of the wrapped machine.
  [[nodiscard]] change_feed& changes() noexcept requires publishing_machine<Machine> { return machine_.changes(); }

 private:
  void advance(const entry& next);
  void apply_leader_request(const entry& next, byte_buffer& result);
  void apply_history(const entry& next, byte_buffer& result);
  void apply_request(const entry&, const open_session& open, byte_buffer& result);
  void apply_request(const entry& next, const session_command& command, byte_buffer& result);
  void apply_request(const entry&, const keep_session_alive& kept, byte_buffer& result) {
    append_status(result, table_.keep_alive(kept));
  }
  void apply_request(const entry&, const close_session& closed, byte_buffer& result) {
    append_status(result, table_.close(closed));
  }

  /// Decodes a table, and lets a service check its shape against the one in there.
  session_table load_table(bytes_view bytes) {
    std::optional<session_table> table = session_table::decode(bytes);
    if (!table) throw system_error(errc::malformed, "cannot decode the table of sessions");
    if constexpr (detail::service_machine<Machine>) machine_.agree(table->agreed());
    return std::move(*table);
  }
  void watch_ends() noexcept {
    if constexpr (session_watcher<Machine>) table_.collect_ended();
  }
  void report_ended(const entry& by) {
    if constexpr (session_watcher<Machine>) {
      for (const session_id gone : table_.take_ended()) {
        machine_.session_ended(gone, entry{by.at, table_.time_ns(), {}, gone});
      }
    }
  }

  static void append_status(byte_buffer& result, session_status status) {
    store_le(result.extend(1), static_cast<std::uint8_t>(status));
  }

  Machine& machine_;
  session_table table_;
  byte_buffer mark_;
};

// --- implementation

template <state_machine Machine>
void sessions<Machine>::apply(const entry& next, byte_buffer& result) {
  const auto request = decode_session_request(next.payload);
  if (!request) return apply_leader_request(next, result);
  advance(next);
  std::visit([&](const auto& each) { apply_request(next, each, result); }, *request);
  report_ended(next);  // the request itself may have ended sessions
}

template <state_machine Machine>
void sessions<Machine>::advance(const entry& next) {
  if constexpr (detail::service_machine<Machine>) machine_.pass_time(table_.time_ns(), next);
  table_.follow_term(next.at.epoch, next.time_ns);
  table_.advance(next.at.index, next.time_ns);
  report_ended(next);
}

template <state_machine Machine>
void sessions<Machine>::apply_leader_request(const entry& next, byte_buffer& result) {
  const std::string_view text = as_text(next.payload);
  if (text.starts_with(detail::history_request)) return apply_history(next, result);
  const bool is_upgrade = text.starts_with(detail::upgrade_request);
  const bool is_grace = text.starts_with(detail::grace_request) && table_.group() != 0;
  if (!is_upgrade && !is_grace && text != detail::tick_request) return append_status(result, session_status::malformed);
  table_.keep_own_limits();
  advance(next);
  if (is_grace) table_.promise_grace(text.back() == 1 ? next.at.epoch : 0);
  if (is_upgrade) {
    table_.agree(text.substr(detail::upgrade_request.size()), next.at.index);
    if constexpr (detail::service_machine<Machine>) {
      machine_.upgrade(table_.agreed(), entry{next.at, table_.time_ns(), {}, 0});
    }
  }
  append_status(result, session_status::done);
}

template <state_machine Machine>
void sessions<Machine>::apply_history(const entry& next, byte_buffer& result) {
  field_reader from(next.payload.subspan(detail::history_request.size()));
  const auto group = from.number<std::uint32_t>();
  const auto id_base = from.number<std::uint64_t>();
  const bool has_predecessor = from.number<std::uint8_t>() != 0;
  const std::optional<session_request> request = decode_session_request(from.rest());
  if (!from.good() || group == 0) return append_status(result, session_status::malformed);
  table_.keep_own_limits();
  if constexpr (detail::service_machine<Machine>) machine_.pass_time(table_.time_ns(), next);
  table_.follow_term(next.at.epoch, next.time_ns);
  table_.begin_history(next.at.index, next.time_ns, group, id_base, has_predecessor);
  report_ended(next);
  const auto* const open = request ? std::get_if<open_session>(&*request) : nullptr;
  if (open) return apply_request(next, *open, result);
  append_status(result, session_status::done);
}

template <state_machine Machine>
void sessions<Machine>::apply_request(const entry&, const open_session& open, byte_buffer& result) {
  append_status(result, session_status::done);
  field_writer(result).number(table_.open(open.limits));
}

template <state_machine Machine>
void sessions<Machine>::apply_request(const entry& next, const session_command& command, byte_buffer& result) {
  if (const auto known = table_.answer_to(command)) {
    append_status(result, known->status);
    result.append(as_bytes(known->response));
    return;
  }
  append_status(result, session_status::done);
  const std::size_t before = result.size();
  machine_.apply(entry{next.at, table_.time_ns(), command.payload, command.session}, result);
  table_.keep_response(command, result.view().subspan(before));
}

namespace detail {

/// Writes `first` just before the machine's first write. Writing it earlier would suspend before the machine has
/// captured its state, and the two would no longer match.
class sink_after final : public snapshot_sink {
 public:
  sink_after(bytes_view first, snapshot_sink& to) noexcept : first_(first), to_(to) { offered_hold = to.offered_hold; }

  awaitable<void> write(bytes_view bytes) override {
    co_await write_first();
    co_await to_.write(bytes);
  }
  /// Call it at the end too, in case the machine wrote nothing.
  awaitable<void> write_first() {
    const bytes_view first = std::exchange(first_, bytes_view());
    if (!first.empty()) co_await to_.write(first);
  }

 private:
  bytes_view first_;
  snapshot_sink& to_;
};

/// Suspends only under the `hold`, which may be null. So the machine is still at the same record afterwards.
inline awaitable<void> encode_table(const session_table& table, session_table::responses_are responses, byte_buffer& to,
                                    state_hold* hold) {
  if (hold) hold->begin();
  for (session_id after = table.encode_piece(to, responses, 0); after != 0;
       after = table.encode_piece(to, responses, after)) {
    if (hold) co_await hold->between_pieces();
  }
  if (hold) (void)hold->end();
}

}  // namespace detail

template <state_machine Machine>
awaitable<void> sessions<Machine>::snapshot(snapshot_sink& sink) {
  byte_buffer bytes(sizeof(std::uint64_t));
  bytes.resize(sizeof(std::uint64_t));
  co_await detail::encode_table(table_, session_table::responses_are::kept, bytes, sink.offered_hold);
  store_le(bytes.data(), std::uint64_t{bytes.size() - sizeof(std::uint64_t)});
  detail::sink_after rest(bytes.view(), sink);
  co_await machine_.snapshot(rest);
  co_await rest.write_first();
}

template <state_machine Machine>
awaitable<void> sessions<Machine>::digest(snapshot_sink& sink) {
  byte_buffer bytes;
  co_await detail::encode_table(table_, session_table::responses_are::left_out, bytes, sink.offered_hold);
  co_await detail::digest_of(machine_, sink);
  co_await sink.write(bytes.view());
}

template <state_machine Machine>
awaitable<void> sessions<Machine>::restore(snapshot_source& source) {
  constexpr std::size_t piece = std::size_t{64} << 10;
  std::array<std::byte, sizeof(std::uint64_t)> length;
  const mutable_bytes header(length);
  co_await read_whole(source, header);
  byte_buffer bytes;
  // Read in pieces, so that a corrupt length hits the end of the source before it exhausts memory.
  for (auto left = load_le<std::uint64_t>(length.data()); left != 0;) {
    const std::size_t count = static_cast<std::size_t>(std::min<std::uint64_t>(left, piece));
    const mutable_bytes next(bytes.extend(count), count);
    co_await read_whole(source, next);
    left -= count;
  }
  session_table table = load_table(bytes.view());
  co_await machine_.restore(source);
  table_ = std::move(table);
  watch_ends();
}

// | the node's mark (u32 length and bytes) | the table |
template <state_machine Machine>
void sessions<Machine>::commit(std::string_view mark) requires stored_machine<Machine> {
  mark_.clear();
  field_writer(mark_).text(mark);
  table_.encode(mark_);
  machine_.commit(as_text(mark_.view()));
}

template <state_machine Machine>
std::optional<std::string> sessions<Machine>::stored() requires stored_machine<Machine> {
  std::optional<std::string> whole = machine_.stored();
  if (!whole || whole->empty()) return whole;
  field_reader from(as_bytes(*whole));
  std::string mark(from.text());
  table_ = load_table(from.rest());
  watch_ends();
  return mark;
}

}  // namespace lockstep::replicated
