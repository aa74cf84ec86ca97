// hashing_sink: hashes a state for the comparison between members. stream_pace lets such work share its thread.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/flow/time_slice.hpp"
#include "lockstep/state/state_machine.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

namespace lockstep::detail {

/// A request takes several turns of the event loop, and each turn may have to wait for this much of a state.
inline constexpr std::size_t state_bytes_per_turn = 64 << 10;

/// Yields after a few bytes if they are cheap, and after a time slice if they are not.
template <environment Env>
class stream_pace {
 public:
  explicit stream_pace(Env& env) : env_(env), slice_(env) {}

  [[nodiscard]] bool is_due_after(std::size_t bytes) {
    bytes_ += bytes;
    return bytes_ >= state_bytes_per_turn || slice_.is_over();
  }
  awaitable<void> yield() {
    bytes_ = 0;
    if (slice_.is_over()) return slice_.yield();
    return asio::post(env_.get_executor(), use_awaitable);
  }

 private:
  Env& env_;
  time_slice<Env> slice_;
  std::size_t bytes_ = 0;
};

class hashing_sink final : public replicated::snapshot_sink {
 public:
  explicit hashing_sink(std::uint64_t most_bytes) : left_(most_bytes) {}

  /// @throws system_error: record_too_large, beyond `most_bytes`.
  awaitable<void> write(bytes_view bytes) override {
    if (bytes.size() > left_) throw system_error(errc::record_too_large);
    left_ -= bytes.size();
    hash.add(bytes);
    co_return;
  }

  xxh3_stream hash;

 private:
  std::uint64_t left_;
};

}  // namespace lockstep::detail
