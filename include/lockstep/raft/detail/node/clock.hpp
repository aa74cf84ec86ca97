// log_clock: the log time of a Raft node, as entry::time_ns specifies it.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/env/env.hpp"

#include <algorithm>
#include <array>
#include <optional>

namespace lockstep::raft::detail {

/// The payload of a data record is its log time, followed by the command.
inline constexpr std::size_t timestamp_bytes = sizeof(std::uint64_t);

inline std::optional<std::uint64_t> timestamp_of(bytes_view payload) noexcept {
  if (payload.size() < timestamp_bytes) return std::nullopt;
  return load_le<std::uint64_t>(payload.data());
}

template <environment Env>
class log_clock {
 public:
  log_clock(Env& env, bool follows_calendar) : env_(env), follows_calendar_(follows_calendar) {}

  /// The time of the last record.
  [[nodiscard]] std::uint64_t last_ns() const noexcept { return last_ns_; }

  /// Takes a time from the node's files. The clock stays stopped until the next record.
  void advance_to(std::uint64_t time_ns) noexcept { last_ns_ = std::max(last_ns_, time_ns); }

  /// Takes the time of a record that has just arrived from the leader. The clock runs on from there.
  void follow(std::uint64_t time_ns) {
    advance_to(time_ns);
    last_seen_ = env_.now();
  }

  /// The time that this leader would give a record at `now`. Starts the clock if it is stopped.
  std::uint64_t time_at(time_point now) {
    if (last_seen_) return last_ns_ + static_cast<std::uint64_t>((now - *last_seen_).count());
    if (last_ns_ == 0 || follows_calendar_) {
      advance_to(static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count()));
    }
    last_seen_ = now;
    return last_ns_;
  }

  /// Returns the encoded time for a new record of this leader.
  std::array<std::byte, timestamp_bytes> stamp() {
    const time_point now = env_.now();
    last_ns_ = time_at(now);
    last_seen_ = now;
    std::array<std::byte, timestamp_bytes> encoded;
    store_le(encoded.data(), last_ns_);
    return encoded;
  }

 private:
  Env& env_;
  bool follows_calendar_;
  std::uint64_t last_ns_ = 0;
  std::optional<time_point> last_seen_;  // when the last record was made or received; empty: not in this process
};

}  // namespace lockstep::raft::detail
