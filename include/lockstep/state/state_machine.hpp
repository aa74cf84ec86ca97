// What a state must provide to be replicated, and the types that its functions take.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"

#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>

namespace lockstep::replicated {

/// A committed command.
struct entry {
  position at;
  /// Log time in nanoseconds since 1970, meant for leases and expiry. The group's first leader takes it from its
  /// wall clock. After that, each leader advances it from the last record with its monotonic clock. Setting a wall
  /// clock therefore has no effect; put a time of day that users see into the command. Log time stops while the whole
  /// group is down or the leader's machine is suspended, so a lease may last longer but never ends early.
  /// See node_options::log_time_follows_calendar.
  std::uint64_t time_ns = 0;
  bytes_view payload;  ///< valid until apply() returns
  /// The client's session, the same for all of its commands; 0 on a Raft node without service/sessions.hpp. Outside
  /// Raft it names the sender, and is 0 in the commands from before all members were upgraded from 0.3.0.
  index_t session = 0;
};

namespace detail {

/// Lets the library read a state that has no cheap view in pieces. The node applies nothing meanwhile, but it still
/// stores records and answers heartbeats.
class state_hold {
 public:
  /// Call it before the first suspension. The hold lasts until end(), or until the snapshot or hash fails.
  virtual void begin() = 0;
  virtual awaitable<void> between_pieces() = 0;
  /// The state stays unchanged up to the next suspension. @return how long it took to read.
  virtual std::chrono::nanoseconds end() = 0;

 protected:
  ~state_hold() = default;
};

}  // namespace detail

/// Receives the bytes of a snapshot.
class snapshot_sink {
 public:
  /// Writes all of `bytes`, which must stay valid until this completes. One write at a time. Throws on I/O errors.
  virtual awaitable<void> write(bytes_view bytes) = 0;

  detail::state_hold* offered_hold = nullptr;  ///< for the library's own state machines

 protected:
  ~snapshot_sink() = default;
};

/// Supplies the bytes of a snapshot. The pieces may have other sizes than those that were written.
class snapshot_source {
 public:
  /// Reads up to buffer.size() bytes. One read at a time. Throws on I/O errors.
  /// @return the number of bytes read; 0 only at the end, or if `buffer` is empty.
  virtual awaitable<std::size_t> read(mutable_bytes buffer) = 0;

 protected:
  ~snapshot_source() = default;
};

/// Thrown by snapshot() for a state that restore() would refuse. The member then keeps its older snapshot and its log,
/// and continues to serve.
struct LOCKSTEP_VISIBLE unrestorable_state : std::runtime_error {
  using std::runtime_error::runtime_error;
};

/// Reads until `buffer` is full.
/// @throws system_error: errc::truncated if the source ends first.
inline awaitable<void> read_whole(snapshot_source& source, mutable_bytes buffer) {
  while (!buffer.empty()) {
    const std::size_t count = co_await source.read(buffer);
    if (count == 0) throw system_error(errc::truncated);
    buffer = buffer.subspan(count);
  }
}

/// A state that a group replicates. Each node applies every committed command in log order, so all machines reach the
/// same state.
///
/// @code
///   struct counter {
///     std::uint64_t sum = 0;
///     void apply(const replicated::entry& next, byte_buffer& result);            // changes sum, appends the answer
///     awaitable<void> snapshot(replicated::snapshot_sink& sink);                 // writes what restore() reads
///     awaitable<void> restore(replicated::snapshot_source& source);
///   };
///   static_assert(replicated::state_machine<counter>);
/// @endcode
///
/// `apply(entry, result)` changes the state and appends the answer to `result`, whose existing bytes it keeps. It must
/// depend only on the state and the entry: not on a clock, randomness, addresses or the order of a hash table. It must
/// accept any payload. An invalid command gets an answer that reports the error, and changes nothing. An exception
/// stops the node, and every other node at the same record: see apply_failed.
///
/// `snapshot(sink)` writes the state. Equal states must write equal bytes. Only one snapshot runs at a time. An
/// exception or a cancellation must leave the state unchanged.
///
/// The node keeps applying commands while a snapshot is written. A snapshot must hold the state at the moment when
/// snapshot() starts, and nothing is applied until it first suspends. So snapshot() begins by taking a cheap view of
/// the state (copy-on-write, a shared immutable root, or a copy of a small state), and releases that view however it
/// ends. A write suspends for as long as the disk or the network needs. Write a big state in pieces, so that it is
/// never in memory twice.
///
/// `restore(source)` reads the source to its end and replaces the state. It throws if the bytes are not a snapshot.
/// Neither apply() nor snapshot() runs meanwhile. After an exception or a cancellation the state is lost, and only
/// another restore() may follow.
///
/// The node makes all calls from one thread at a time.
///
/// The members compare hashes of their results and snapshots (check_options). A release of the program that encodes
/// either differently must declare a new `static constexpr unsigned version`; only equal versions are compared.
template <class M>
concept state_machine = requires(M& machine, const entry& next, byte_buffer& result, snapshot_sink& sink,
                                 snapshot_source& source) {
  { machine.apply(next, result) } -> std::same_as<void>;
  { machine.snapshot(sink) } -> std::same_as<awaitable<void>>;
  { machine.restore(source) } -> std::same_as<awaitable<void>>;
};

/// A machine whose snapshots differ between nodes, or have side effects. The members then compare what `digest(sink)`
/// writes. It follows the rules of snapshot(); if it throws, that comparison is left out.
template <class M>
concept digesting_machine = requires(M& machine, snapshot_sink& sink) {
  { machine.digest(sink) } -> std::same_as<awaitable<void>>;
};

/// A machine that keeps its state on disk. A start neither restores nor replays what it has stored, and the node calls
/// snapshot() only for a member that needs the whole state.
///
/// `commit(mark)` follows each batch of apply() calls, and each restore(). It stores `mark`, which is binary, in one
/// transaction with all changes since the last commit. `stored()` is called once, at the start. It returns the last
/// mark that was stored, or an empty string. A machine that turns out to have no disk may return std::nullopt instead.
///
/// If commit() does not wait for the disk, add `awaitable<void> sync()`, which makes all commits durable. The node
/// calls it before it compacts its log.
template <class M>
concept stored_machine = requires(M& machine, std::string_view mark) {
  { machine.stored() } -> std::convertible_to<std::optional<std::string>>;
  machine.commit(mark);
};

namespace detail {

// The optional parts of a machine, with their defaults. A wrapper such as `sessions` passes them on.

// Many states have an ordinary field of that name.
template <class M>
concept has_static_version = std::is_pointer_v<decltype(&M::version)>;
template <class M>
concept has_version = has_static_version<M> && requires {
  typename std::integral_constant<unsigned, M::version>;
};

template <class M>
constexpr unsigned version_of() noexcept {
  if constexpr (has_version<M>) {
    return M::version;
  } else {
    return 0;
  }
}

template <class M>
std::uint64_t format_of([[maybe_unused]] const M& machine) noexcept {
  if constexpr (requires { machine.compared_format(); }) {
    return machine.compared_format();
  } else {
    return version_of<M>();
  }
}

/// The part of a result that must be equal on all members.
template <class M>
bytes_view compared_part_of(bytes_view result) noexcept {
  if constexpr (requires { M::compared_part(result); }) {
    return M::compared_part(result);
  } else {
    return result;
  }
}

template <class M>
awaitable<void> digest_of(M& machine, snapshot_sink& to) {
  if constexpr (digesting_machine<M>) {
    return machine.digest(to);
  } else {
    return machine.snapshot(to);
  }
}

inline awaitable<void> sync_nothing() { co_return; }

template <class M>
awaitable<void> sync_of([[maybe_unused]] M& machine) {
  if constexpr (stored_machine<M> && requires { machine.sync(); }) {
    return machine.sync();
  } else {
    return sync_nothing();
  }
}

}  // namespace detail

}  // namespace lockstep::replicated
