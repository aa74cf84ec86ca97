// watched_sink: passes a state on, and notes its size and how long its machine took to capture it.
#pragma once

#include "lockstep/state/detail/disk_reserve.hpp"
#include "lockstep/state/detail/hashing_sink.hpp"

namespace lockstep::detail {

/// Construct it just before the machine's snapshot() or digest() is called.
template <environment Env>
class watched_sink final : public replicated::snapshot_sink {
 public:
  /// @param disk  null if `to` is no file.
  watched_sink(Env& env, replicated::snapshot_sink& to, disk_reserve<Env>* disk)
      : env_(env), to_(to), disk_(disk), began_(env.now()), pace_(env) {}

  awaitable<void> write(bytes_view bytes) override {
    if (count_ == 0) pause_ = env_.now() - began_;
    count_ += bytes.size();
    if (!disk_) return to_.write(bytes);
    disk_->before_snapshot_write(bytes.size());
    return pace_.is_due_after(bytes.size()) ? write_and_yield(bytes) : to_.write(bytes);
  }

  [[nodiscard]] std::uint64_t count() const noexcept { return count_; }
  /// For the programmer, if the pause was long. With a small state, the computer was busy.
  [[nodiscard]] std::string advice() const {
    const auto pause_ms = pause_ / std::chrono::milliseconds(1);
    if (pause_ms < 25 || count_ < 16 * state_bytes_per_turn) return {};
    return "commands have waited for " + std::to_string(pause_ms) +
           " ms while the state was read for a snapshot or a comparison: keep large data in a raft::cow_map, and let "
           "snapshot() write its view in pieces";
  }

 private:
  awaitable<void> write_and_yield(bytes_view bytes) {
    co_await to_.write(bytes);
    co_await pace_.yield();
  }

  Env& env_;
  replicated::snapshot_sink& to_;
  disk_reserve<Env>* const disk_;
  const time_point began_;
  stream_pace<Env> pace_;
  duration pause_{};
  std::uint64_t count_ = 0;
};

}  // namespace lockstep::detail
