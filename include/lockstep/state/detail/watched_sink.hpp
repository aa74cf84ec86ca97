// watched_sink: passes a state on, and notes its size and how long its machine took to capture it.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/state/detail/disk_reserve.hpp"
#include "lockstep/state/detail/hashing_sink.hpp"

namespace lockstep::detail {

/// Construct it just before the machine's snapshot() or digest() is called. It offers the machine a hold.
template <environment Env>
class watched_sink final : public replicated::snapshot_sink, replicated::detail::state_hold {
 public:
  /// @param holds  no record is applied while it has a holder.
  watched_sink(Env& env, replicated::snapshot_sink& file, disk_reserve<Env>& disk, gate& holds)
      : env_(env), to_(file), disk_(&disk), holds_(&holds) {
    offered_hold = this;
  }
  /// A hash may begin within apply(), so its hold keeps the thread. The sink's limit bounds that time.
  watched_sink(Env& env, hashing_sink<Env>& hash) : env_(env), to_(hash), hash_(&hash) { offered_hold = this; }
  watched_sink(const watched_sink&) = delete;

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
  void begin() override {
    began_ = env_.now();
    if (holds_) held_.emplace(*holds_);
    if (hash_) hash_->yields = false;
  }
  awaitable<void> between_pieces() override {
    if (holds_) co_await pace_.yield();
  }
  // The machine gives its own advice about that time.
  std::chrono::nanoseconds end() override {
    held_.reset();
    if (hash_) hash_->yields = true;
    const time_point now = env_.now();
    return now - std::exchange(began_, now);
  }

  awaitable<void> write_and_yield(bytes_view bytes) {
    co_await to_.write(bytes);
    co_await pace_.yield();
  }

  Env& env_;
  replicated::snapshot_sink& to_;
  disk_reserve<Env>* const disk_ = nullptr;
  gate* const holds_ = nullptr;
  hashing_sink<Env>* const hash_ = nullptr;
  std::optional<gate::holder> held_;
  time_point began_ = env_.now();
  stream_pace<Env> pace_{env_};
  duration pause_{};
  std::uint64_t count_ = 0;
};

}  // namespace lockstep::detail
