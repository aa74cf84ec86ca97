// The messages and pure decisions of catch-up: the answer to a subscription, the search for a divergence, and the
// follower's lag. The drivers are catchup/source.hpp and catchup/follower.hpp.
//
//   follower                           source
//   subscribe(have, base, mode)  -->   decides by the chain at have.index:
//   progress                    <-->   ask_progress                 first, if the follower has a part of a snapshot
//                                <--   accepted, heartbeat          `have` is in the source's history
//   probe_reply                 <-->   probe                        ... search for the last common position
//                                                                   (a follower that has compacted the probed record
//                                                                   subscribes again)
//                                <--   diverged(common)             the follower repairs its log and subscribes again
//                                <--   snapshot, chunks, end        the records are compacted; it subscribes again
//                                <--   diverged({})                 nothing is common, and the source has all of its
//                                                                   records but no snapshot: start with an empty log
//                                <--   start(base)                  a new follower of a source without snapshots begins
//                                                                   after `base`, and subscribes again
//   ack(durable)                <-->   records, heartbeats          push: as soon as there are any
//   fetch(limit, wait)           -->   records or a heartbeat       pull: one answer for each fetch
//   copy_request(before)        <-->   copy(before, records)        at any time; either side repairs its files
//                                <--   failed(why)                  at any time; ends the session
//
// A heartbeat answers a fetch if the follower has the last record that it names. Otherwise records follow it.
// The follower rejects records that do not continue its chain, so a wrong answer can at worst end the connection.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>

namespace lockstep::catchup {

/// Frame kinds. `records` carries encoded log records and is self-checked; `snapshot_chunk` carries bytes; all others
/// carry u64 words, little-endian, in the order of the fields below.
enum class message : std::uint8_t {
  subscribe = 1,
  probe_reply = 2,
  ack = 3,
  fetch = 4,
  progress = 5,
  accepted = 16,
  probe = 17,
  diverged = 18,
  snapshot = 19,
  snapshot_chunk = 20,
  snapshot_end = 21,
  records = 22,
  heartbeat = 23,
  failed = 24,
  start = 25,
  ask_progress = 26,
  copy_request = 32,
  copy = 33,  ///< the request's position, followed by the intact records that continue it, if any
};

/// Frames of this kind and above belong to the protocol that runs catch-up; see source_options::on_other_frame.
inline constexpr std::uint8_t first_other_kind = 64;

/// The frame id of subscribe and accepted if their sender answers copy_request. Earlier releases send 0.
inline constexpr std::uint64_t supplies_id = 1;
/// The frame id of copy if its sender is a complete source that has the request's position, or has compacted it.
inline constexpr std::uint64_t vouches_id = 1;
/// The frame id of diverged if the source's log ends with the common position.
inline constexpr std::uint64_t is_behind_id = 1;
/// The frame flag of subscribe if the follower has never had a record, and understands start.
inline constexpr std::uint8_t is_new_flag = 0x10;
/// The frame flag of subscribe if the follower has a part of a snapshot, and of snapshot if only the rest follows.
inline constexpr std::uint8_t resumes_flag = 0x20;
/// The frame flag of fetch if several frames may answer it, and of records if the answer goes on.
inline constexpr std::uint8_t continues_flag = 0x40;

/// push: the source sends records as they appear. pull: it answers each fetch, at the latest after the fetch's wait.
enum class mode : std::uint64_t { push = 0, pull = 1 };

/// A message of N words. Reading checks the size only; the frame's checksum covers the bytes.
template <std::size_t N>
struct words {
  std::array<std::uint64_t, N> values{};

  /// Returns the payload: each word as eight little-endian bytes.
  [[nodiscard]] std::array<std::byte, 8 * N> encode() const noexcept {
    std::array<std::byte, 8 * N> bytes;
    for (std::size_t i = 0; i < N; ++i) store_le(bytes.data() + 8 * i, values[i]);
    return bytes;
  }
  /// Returns nothing unless `bytes` has exactly N words.
  static std::optional<words> decode(bytes_view bytes) noexcept {
    if (bytes.size() != 8 * N) return std::nullopt;
    words result;
    for (std::size_t i = 0; i < N; ++i) result.values[i] = load_le<std::uint64_t>(bytes.data() + 8 * i);
    return result;
  }
};

/// A follower's first message: where its log ends, and how it wants the records after that.
struct subscribe_message {
  position have;     ///< the follower's last durable record
  index_t base = 0;  ///< the follower's base; it can answer probes from this index on
  catchup::mode mode = mode::push;
  std::uint64_t max_frame_bytes = 0;  ///< the largest frame that the follower accepts

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept {
    return words<6>{{have.epoch, have.index, have.chain, base, static_cast<std::uint64_t>(mode), max_frame_bytes}}
        .encode();
  }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<subscribe_message> decode(bytes_view bytes) noexcept;
};

/// The payload of ack, accepted, start, probe_reply and snapshot_end.
struct position_message {
  lockstep::position position;

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept {
    return words<3>{{position.epoch, position.index, position.chain}}.encode();
  }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<position_message> decode(bytes_view bytes) noexcept;
};

/// Asks the follower for its position at `index`, during the search for a divergence.
struct probe_message {
  index_t index = 0;

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept { return words<1>{{index}}.encode(); }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<probe_message> decode(bytes_view bytes) noexcept;
};

/// A follower's request for the next records, in pull mode.
struct fetch_message {
  std::uint64_t max_bytes = 0;
  std::uint64_t wait_ns = 0;  ///< long poll: how long the source may wait for records before it answers

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept { return words<2>{{max_bytes, wait_ns}}.encode(); }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<fetch_message> decode(bytes_view bytes) noexcept;
};

/// The histories agree up to `common`, and the source has none of the follower's later records.
/// An empty `common` means that the logs share no record, and that the source's log holds its whole history.
struct diverged_message {
  position common;
  epoch_t source_epoch = 0;  ///< the source's last epoch; a stale source must not truncate a follower

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept {
    return words<4>{{common.epoch, common.index, common.chain, source_epoch}}.encode();
  }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<diverged_message> decode(bytes_view bytes) noexcept;
};

/// Announces a snapshot of `size` bytes that replaces all records up to `upto`. Its frame id is the snapshot's name.
struct snapshot_message {
  position upto;
  std::uint64_t size = 0;
  /// The follower's records are known to differ from this index on. 0 if the follower is only too far behind.
  index_t differs_from = 0;
  epoch_t source_epoch = 0;  ///< as in diverged_message

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept {
    return words<6>{{upto.epoch, upto.index, upto.chain, size, differs_from, source_epoch}}.encode();
  }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<snapshot_message> decode(bytes_view bytes) noexcept;
};

/// How much of a snapshot a follower has.
struct progress_message {
  std::uint64_t name = 0;  ///< see snapshot_image; 0: it has nothing that could be continued
  std::uint64_t received = 0;

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept { return words<2>{{name, received}}.encode(); }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<progress_message> decode(bytes_view bytes) noexcept;
};

/// Tells a follower where the source's log ends, so that it can measure its lag.
/// Its frame id is the source's heartbeat interval in whole seconds. Earlier releases send 0.
struct heartbeat_message {
  position last;               ///< the source's last record that followers can have
  std::uint64_t clock_ns = 0;  ///< the source's wall clock; only differences are used

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept {
    return words<4>{{last.epoch, last.index, last.chain, clock_ns}}.encode();
  }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<heartbeat_message> decode(bytes_view bytes) noexcept;
};

/// Reports why the source ends the session, for the follower's operator.
struct failed_message {
  std::uint64_t code = 0;  ///< a lockstep::errc; 0 when it was an error of another kind
  index_t at = 0;          ///< the record that would have been next; 0 when there was none

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept { return words<2>{{code, at}}.encode(); }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<failed_message> decode(bytes_view bytes) noexcept;
};

/// Asks for the records after `before`, to replace damaged ones.
struct copy_request {
  position before;
  std::uint64_t max_frame_bytes = 0;

  /// Returns the frame's payload as an array of bytes.
  [[nodiscard]] auto encode() const noexcept {
    return words<4>{{before.epoch, before.index, before.chain, max_frame_bytes}}.encode();
  }
  /// Parses a frame's payload. Returns nothing if it is malformed.
  static std::optional<copy_request> decode(bytes_view bytes) noexcept;
};

/// Finds the last index in [lowest, highest] at which two histories agree, by bisection: histories that agree at one
/// position agree at all before it.
class divergence_search {
 public:
  /// @param highest  at least lowest; below the largest index_t.
  divergence_search(index_t lowest, index_t highest) noexcept : lowest_(lowest), differs_from_(highest + 1) {}

  /// The index to compare next; nothing when the search has ended.
  [[nodiscard]] std::optional<index_t> next_probe() const noexcept;

  /// @param probe  what next_probe() returned.
  void answer(index_t probe, bool agree) noexcept;

  /// The result of the search: the last common index, or nothing if the histories differ at `lowest`.
  [[nodiscard]] const std::optional<index_t>& common() const noexcept { return agreed_; }

  /// The lowest index that is known to differ; beyond `highest` while none is.
  [[nodiscard]] index_t differs_from() const noexcept { return differs_from_; }

 private:
  index_t lowest_;
  std::optional<index_t> agreed_;
  index_t differs_from_;
};

/// A source's answer to a subscription.
enum class answer {
  accept,             ///< continue after the follower's position
  search,             ///< the histories may have diverged: compare positions from lowest to highest
  snapshot_required,  ///< the records that the follower needs are compacted, or the logs share no record
};

/// The result of decide(): the answer, and the indexes that the source needs to act on it.
struct decision {
  catchup::answer answer = answer::accept;
  index_t lowest = 0;        ///< search: the first index that both still know
  index_t highest = 0;       ///< search: the last index that both have and that is not known to differ
  index_t differs_from = 0;  ///< snapshot_required: see snapshot_message
};

/// Decides from the chain at the follower's position.
/// @param base, last  the first position that the source knows, and its last record that followers can have.
/// @param source_position         the source's position at subscription.have.index; nothing when it has none there.
decision decide(const subscribe_message& subscription, const position& base, const position& last,
                const std::optional<position>& source_position) noexcept;

/// Measures a follower's lag by the source's clock. The lag is correct while the source is idle, and is never negative,
/// even if the two machines' clocks differ or jump.
class lag_tracker {
 public:
  using time = std::chrono::nanoseconds;

  /// @param source_last  the last index that the heartbeat names.
  /// @param clock        the source's clock in the heartbeat, not negative. When it goes back, no time has passed.
  void heard(index_t source_last, time clock) noexcept;

  /// Notes that the follower's records up to `index` are durable.
  void has(index_t index) noexcept;

  /// How many records of the source are not durable here, as of its last heartbeat.
  [[nodiscard]] std::uint64_t records() const noexcept { return source_last_ > have_ ? source_last_ - have_ : 0; }

  /// Returns how long the source has had the oldest record that is not durable here. The result is never too high, and
  /// too low by at most one heartbeat interval. If more than most_samples heartbeats named missing records, some are
  /// dropped, and the result can be too low by 1/30 of the greatest lag.
  [[nodiscard]] time behind_for() const noexcept { return count_ == 0 ? time(0) : passed_ - samples_[0].when; }

  /// The source's last index, as of its last heartbeat.
  [[nodiscard]] index_t source_last() const noexcept { return source_last_; }

  static constexpr std::size_t most_samples = 64;

 private:
  struct sample {
    index_t last = 0;
    time when{0};  // the value of passed_ at the heartbeat
  };

  void remember(index_t last) noexcept;

  // Drops the sample whose neighbours are closest in time, but never the oldest.
  void forget_one() noexcept;

  void drop(std::size_t from, std::size_t to) noexcept;

  index_t have_ = 0;
  index_t source_last_ = 0;
  bool heard_ = false;
  time clock_{0};
  time passed_{0};
  // Heartbeats that named records which are not yet durable here, ascending in both fields.
  std::array<sample, most_samples> samples_{};
  std::size_t count_ = 0;
};

}  // namespace lockstep::catchup

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/catchup/detail/core_impl.hpp"
#endif
