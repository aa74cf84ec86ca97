// change_feed: keeps a state machine's newest changes for its watches. Pure.
//
// The state machine publishes to its feed in apply():
//
//   struct prices {
//     void apply(const raft::entry& next, byte_buffer& result) {
//       ...
//       feed.publish("gold", "1741.20");                 // a topic, and a body in the machine's own format
//     }
//     raft::change_feed& changes() noexcept { return feed; }   // the node and the member call this
//     raft::change_feed feed;
//   };
//
// raft/member.hpp serves the feed to `client.watch()`. A change belongs to the log record that is being applied; the
// changes of one record are kept, delivered and dropped together.
//
// The feed is not part of the state. It keeps a bounded number of bytes, and installing a snapshot empties it. A reader
// that asks for dropped changes gets a gap.
#pragma once

#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <concepts>
#include <cstddef>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::raft {

/// A change that a state machine has published.
struct published_change {
  std::string topic;
  std::string body;  ///< bytes
};

/// All changes of one record. An empty batch is a gap; see change_reader::read().
struct change_batch {
  index_t index = 0;
  std::vector<published_change> changes;
  [[nodiscard]] bool is_gap() const noexcept { return changes.empty(); }
};

class change_reader;

/// See the top of this file. Thread safety: none.
class change_feed {
 public:
  static constexpr std::size_t default_kept_bytes = std::size_t{4} << 20;

  /// A record's changes are dropped if they exceed this many bytes, because they must fit into a frame.
  static constexpr std::size_t longest_batch = std::size_t{8} << 20;

  change_feed() = default;
  change_feed(const change_feed&) = delete;
  change_feed& operator=(const change_feed&) = delete;

  /// The state machine calls this in apply(). Only readers of all topics see a change with an empty topic.
  void publish(std::string_view topic, std::string_view body) {
    pending_bytes_ += topic.size() + body.size() + sizeof(published_change);
    if (!pending_) pending_ = std::make_shared<change_batch>();
    if (published_ == pending_->changes.size()) pending_->changes.emplace_back();
    published_change& next = pending_->changes[published_];
    overwrite(next.topic, topic);
    overwrite(next.body, body);
    ++published_;
  }

  /// The node calls this after each record. The changes published since the last call belong to `index`.
  void applied(index_t index);
  /// The node calls this after restoring the snapshot at `index`.
  void restored(index_t index);

  /// Sets how many bytes are kept. The newest batch is kept whatever its size.
  void keep(std::size_t bytes) {
    most_bytes_ = bytes;
    drop_oldest();
  }
  /// The last record that was applied.
  [[nodiscard]] index_t last() const noexcept { return last_; }
  /// All changes after this index are kept.
  [[nodiscard]] index_t complete_after() const noexcept { return complete_after_; }

 private:
  friend change_reader;
  using readers = std::multimap<std::string, change_reader*, std::less<>>;  // by topic

  struct kept_batch {
    std::shared_ptr<change_batch> what;
    std::size_t bytes = 0;
  };

  void drop_oldest() {
    while (bytes_ > most_bytes_ && kept_.size() > 1) {
      complete_after_ = kept_.front().what->index;
      bytes_ -= kept_.front().bytes;
      if (!pending_ && kept_.front().what.use_count() == 1) pending_ = std::move(kept_.front().what);
      kept_.pop_front();
    }
  }
  // Reuses the memory of `text`, unless much of it would stay unused: only sizes count towards most_bytes_.
  static void overwrite(std::string& text, std::string_view with) {
    if (text.capacity() > 2 * with.size() + 32) std::string().swap(text);
    text.assign(with);
  }
  void wake(std::string_view topic, index_t before);

  // The batch of the record that is being applied. It may be a dropped one: only its first published_ changes count.
  std::shared_ptr<change_batch> pending_;
  std::size_t published_ = 0;
  std::size_t pending_bytes_ = 0;
  std::deque<kept_batch, lockstep::detail::cached_allocator<kept_batch>> kept_;  // sorted by index
  std::size_t bytes_ = 0;                                                        // the size of kept_
  std::size_t most_bytes_ = default_kept_bytes;
  index_t last_ = 0;
  index_t complete_after_ = 0;
  // Shared, because an executor that shuts down may destroy readers after the feed.
  const std::shared_ptr<readers> readers_ = std::make_shared<readers>();
};

/// Reads a feed from a given index at its own pace. A slow reader costs the feed nothing.
class change_reader {
 public:
  /// @param of     must outlive the last call of read().
  /// @param topic  empty: all topics.
  /// @param after  reading begins after this record.
  /// @param on_readable  called when a change arrives after read() has returned null. It must not use the feed.
  change_reader(change_feed& of, std::string topic, index_t after, std::function<void()> on_readable)
      : of_(of),
        on_readable_(std::move(on_readable)),
        after_(after),
        readers_(of.readers_),
        place_(of.readers_->emplace(std::move(topic), this)) {}
  change_reader(const change_reader&) = delete;
  change_reader& operator=(const change_reader&) = delete;
  ~change_reader() { readers_->erase(place_); }

  /// Returns the next batch that has a change for this reader; filter it with wants(). A gap means that changes up to
  /// its index may be missing; the state reflects them, and later changes follow.
  /// @return null when everything was read.
  std::shared_ptr<const change_batch> read();

  [[nodiscard]] bool wants(const published_change& change) const {
    return place_->first.empty() || change.topic == place_->first;
  }
  /// Everything up to here was read.
  [[nodiscard]] index_t read_up_to() const noexcept { return is_waiting_ ? of_.last_ : after_; }

 private:
  friend change_feed;
  [[nodiscard]] bool wants_some(const change_batch& of) const {
    return std::any_of(of.changes.begin(), of.changes.end(), [this](const auto& each) { return wants(each); });
  }

  change_feed& of_;
  const std::function<void()> on_readable_;
  index_t after_;
  bool is_waiting_ = false;  // it has read everything, and after_ is stale
  const std::shared_ptr<change_feed::readers> readers_;
  const change_feed::readers::iterator place_;
};

/// A state machine that publishes its changes.
template <class M>
concept publishing_machine = requires(M& machine) {
  { machine.changes() } -> std::same_as<change_feed&>;
};

// --- implementation

inline void change_feed::applied(index_t index) {
  if (published_ == 0) {
    last_ = index;
    return;
  }
  const std::shared_ptr<change_batch> batch = std::move(pending_);
  batch->index = index;
  batch->changes.resize(std::exchange(published_, 0));
  if (batch->changes.capacity() > 2 * batch->changes.size()) batch->changes.shrink_to_fit();
  const std::size_t size = std::exchange(pending_bytes_, 0);
  if (size > longest_batch) {
    kept_.clear();
    bytes_ = 0;
    complete_after_ = index;
  } else {
    kept_.push_back({batch, size});
    bytes_ += size;
    drop_oldest();
  }
  for (const published_change& each : batch->changes) {
    if (!each.topic.empty()) wake(each.topic, last_);
  }
  wake({}, last_);
  last_ = index;
}

inline void change_feed::restored(index_t index) {
  published_ = 0;
  pending_bytes_ = 0;
  kept_.clear();
  bytes_ = 0;
  for (const auto& [topic, each] : *readers_) {
    if (!std::exchange(each->is_waiting_, false)) continue;
    each->after_ = last_;
    each->on_readable_();
  }
  last_ = index;
  complete_after_ = index;
}

inline void change_feed::wake(std::string_view topic, index_t before) {
  for (auto [each, end] = readers_->equal_range(topic); each != end; ++each) {
    change_reader& reader = *each->second;
    if (!std::exchange(reader.is_waiting_, false)) continue;
    reader.after_ = before;
    reader.on_readable_();
  }
}

inline std::shared_ptr<const change_batch> change_reader::read() {
  if (is_waiting_) return nullptr;
  const index_t complete_after = of_.complete_after_;
  // A reader beyond the end has read another history, which was lost with the disks of a majority.
  const bool is_foreign = after_ > of_.last_;
  if (after_ < complete_after || is_foreign) {
    after_ = is_foreign ? of_.last_ : complete_after;
    return std::make_shared<const change_batch>(change_batch{after_, {}});
  }
  auto next = std::upper_bound(of_.kept_.begin(), of_.kept_.end(), after_,
                               [](index_t after, const auto& each) { return after < each.what->index; });
  next = std::find_if(next, of_.kept_.end(), [this](const auto& each) { return wants_some(*each.what); });
  is_waiting_ = next == of_.kept_.end();
  if (is_waiting_) return nullptr;
  after_ = next->what->index;
  return next->what;
}

}  // namespace lockstep::raft
