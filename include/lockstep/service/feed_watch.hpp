// A watch of the changes that this process applies.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/state/change_feed.hpp"

#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

namespace lockstep::replicated {

/// One event of a watch: a change or a gap. A structured binding takes its `index` and its `change`.
template <class Change>
struct watched {
  index_t index = 0;  ///< of the record that made the change; all changes of one record share it
  /// Empty at a gap: changes up to `index` may be missing, so read the state again. Later changes follow.
  std::optional<Change> change;
  /// Store this once the event is handled, and start the next watch after it. That may repeat changes of one record,
  /// but misses none. It is `index - 1` while this watch has further changes of the record, and otherwise `index`.
  index_t resume_after = index;

  /// For structured bindings.
  template <std::size_t Place>
  auto& get() & noexcept {
    return std::get<Place>(std::tie(index, change));
  }
  /// For structured bindings.
  template <std::size_t Place>
  const auto& get() const& noexcept {
    return std::get<Place>(std::tie(index, change));
  }
  /// For structured bindings.
  template <std::size_t Place>
  auto&& get() && noexcept {
    return std::move(get<Place>());
  }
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
      if (!reader_.wants(change)) continue;
      while (used_ < batch_->changes.size() && !reader_.wants(batch_->changes[used_])) ++used_;
      const bool is_last = used_ == batch_->changes.size();
      co_return watched<published_change>{batch_->index, change, is_last ? batch_->index : batch_->index - 1};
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

// NOLINTBEGIN(bugprone-std-namespace-modification): the standard lets a program specialize these for its types
/// A structured binding of an event has two names.
template <class Change>
struct std::tuple_size<lockstep::replicated::watched<Change>> : std::integral_constant<std::size_t, 2> {};
/// The types of these two.
template <std::size_t Place, class Change>
struct std::tuple_element<Place, lockstep::replicated::watched<Change>>
    : std::tuple_element<Place, std::tuple<lockstep::index_t, std::optional<Change>>> {};
// NOLINTEND(bugprone-std-namespace-modification)

/// An event is encoded as a struct of its `index` and its `change`.
template <class Change>
struct lockstep::value_as<lockstep::replicated::watched<Change>> {
  /// Stands for the event in the encoding.
  struct fields {
    index_t index = 0;
    std::optional<Change> change;
  };
  /// Leaves `resume_after` out.
  static fields to(const replicated::watched<Change>& event) { return {event.index, event.change}; }
  /// Takes a change for one that is not its record's last.
  static replicated::watched<Change> from(fields got) {
    const index_t resume_after = got.change && got.index != 0 ? got.index - 1 : got.index;
    return {got.index, std::move(got.change), resume_after};
  }
};
