// A watch of the changes that this process applies.
#pragma once

#include "lockstep/env/timed_waits.hpp"
#include "lockstep/state/change_feed.hpp"

#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::replicated {

/// One event of a watch: a change or a gap.
template <class Change>
struct watched {
  index_t index = 0;  ///< of the record that made the change
  /// Empty at a gap: changes up to `index` may be missing, so read the state again. Later changes follow.
  std::optional<Change> change;
};

/// Waits for the changes in a change_feed of this process.
///
/// @code
///   auto watch = member->watch("gold");                    // a raft::member whose machine publishes
///   for (;;) {
///     const auto next = co_await watch.next();
///     if (next.change) show(next.change->body); else show_all();
///   }
/// @endcode
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_feed_watch {
 public:
  /// Starts to watch after the record `last_seen`.
  /// @param env  must outlive this. @param feed, topic, last_seen  as in change_reader.
  basic_feed_watch(Env& env, change_feed& feed, std::string topic, index_t last_seen)
      : readable_(env), reader_(feed, std::move(topic), last_seen, [this] { readable_.notify_all(); }) {}

  /// Waits for the next change or gap. Cancellation: throws operation_aborted; no change is lost.
  awaitable<watched<published_change>> next();

  /// Waits until change_reader::read() returns a batch. Do not mix it with next().
  /// @return null at `deadline`. Cancellation: throws operation_aborted; no change is lost.
  awaitable<std::shared_ptr<const change_batch>> next_batch(time_point deadline);

  /// The reader underneath. Use its wants() to filter the result of next_batch().
  [[nodiscard]] change_reader& reader() noexcept { return reader_; }

 private:
  timed_waits<Env> readable_;
  change_reader reader_;
  std::shared_ptr<const change_batch> batch_;
  std::size_t used_ = 0;  // how many changes of batch_ were consumed
};

// --- implementation

template <environment Env>
awaitable<watched<published_change>> basic_feed_watch<Env>::next() {
  for (;;) {
    while (batch_ && used_ < batch_->changes.size()) {
      const published_change& change = batch_->changes[used_++];
      if (reader_.wants(change)) co_return watched<published_change>{batch_->index, change};
    }
    batch_ = co_await next_batch(time_point::max());
    used_ = 0;
    if (batch_->is_gap()) co_return watched<published_change>{batch_->index, std::nullopt};
  }
}

template <environment Env>
awaitable<std::shared_ptr<const change_batch>> basic_feed_watch<Env>::next_batch(time_point deadline) {
  for (;;) {
    std::shared_ptr<const change_batch> found = reader_.read();
    if (found) co_return found;
    const error_code ended = co_await readable_.wait(deadline);
    if (ended == errc::timed_out) co_return nullptr;
    if (ended) throw system_error(ended, "watch");
  }
}

}  // namespace lockstep::replicated
