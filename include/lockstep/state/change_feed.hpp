// The changes that a state machine publishes for its watches. Pure.
#pragma once

#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/fields.hpp"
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

namespace lockstep::replicated {

/// A change that a state machine has published.
struct published_change {
  std::string topic;
  std::string body;  ///< bytes
};

/// All changes of one record. An empty batch is a gap; see change_reader::read().
struct change_batch {
  index_t index = 0;
  std::vector<published_change> changes;
  /// Whether changes up to `index` may be missing, so that the reader must read the state again.
  [[nodiscard]] bool is_gap() const noexcept { return changes.empty(); }
};

class change_reader;

/// Keeps a state machine's newest changes for its watches.
///
/// The state machine publishes to its feed in apply():
///
/// @code
///   struct prices {
///     void apply(const replicated::entry& next, byte_buffer& result) {
///       ...
///       feed.publish("gold", "1741.20");                 // a topic, and a body in the machine's own format
///     }
///     replicated::change_feed& changes() noexcept { return feed; }   // the node and the member call this
///     replicated::change_feed feed;
///   };
/// @endcode
///
/// raft/member.hpp serves the feed to `client.watch()`. A change belongs to the log record that is being applied; the
/// changes of one record are kept, delivered and dropped together.
///
/// The feed is not part of the state. It keeps a bounded number of bytes, and installing a snapshot empties it. A
/// reader that asks for dropped changes gets a gap.
///
/// Thread safety: none.
class change_feed {
 public:
  static constexpr std::size_t default_kept_bytes = std::size_t{4} << 20;

  /// A record's changes are dropped if they exceed this many bytes, because they must fit into a frame.
  static constexpr std::size_t longest_batch = std::size_t{8} << 20;

  change_feed() = default;
  change_feed(const change_feed&) = delete;
  change_feed& operator=(const change_feed&) = delete;

  /// The state machine calls this in apply(). Only readers of all topics see a change with an empty topic.
  void publish(std::string_view topic, std::string_view body);

  /// The node calls this after each record. The changes published since the last call belong to `index`.
  void applied(index_t index);
  /// The node calls this after restoring the snapshot at `index`.
  void restored(index_t index);

  /// Sets how many bytes are kept. The newest batch is kept whatever its size.
  void keep(std::size_t bytes);
  /// The last record that was applied.
  [[nodiscard]] index_t last() const noexcept { return last_; }
  /// All changes after this index are kept.
  [[nodiscard]] index_t complete_after() const noexcept { return complete_after_; }

 private:
  friend change_reader;
  using readers = std::multimap<std::string, change_reader*, std::less<>>;  // by topic

  // A change costs one copy and no allocation. Only a reader turns it into strings.
  struct kept_batch {
    index_t index;
    bytes_view changes;  // in one of blocks_: | topic (text) | body (text) | for each
    std::size_t bytes;   // as counted
  };
  struct block {
    byte_buffer bytes;  // never reallocated
    index_t last = 0;   // its last batch
  };
  static constexpr std::size_t block_bytes = std::size_t{64} << 10;

  void begin_block(std::size_t more);
  void drop_oldest();
  void drop_all();
  [[nodiscard]] std::shared_ptr<const change_batch> decoded(const kept_batch& kept);
  void wake_for(bytes_view changes);
  void wake(std::string_view topic, index_t before);

  std::deque<block> blocks_;
  byte_buffer spare_;
  std::size_t pending_size_ = 0;   // the end of the last block has the changes of the record that is being applied
  std::size_t pending_bytes_ = 0;  // the same, as counted
  std::shared_ptr<const change_batch> last_decoded_;                             // readers at one place share it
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
  /// Registers a reader with the feed until its destruction.
  /// @param feed     must outlive the last call of read().
  /// @param topic  empty: all topics.
  /// @param last_seen  reading begins after this record.
  /// @param on_readable  called when a change arrives after read() has returned null. It must not use the feed.
  change_reader(change_feed& feed, std::string topic, index_t last_seen, std::function<void()> on_readable);
  change_reader(const change_reader&) = delete;
  change_reader& operator=(const change_reader&) = delete;
  ~change_reader();

  /// Returns the next batch that has a change for this reader; filter it with wants(). A gap means that changes up to
  /// its index may be missing; the state reflects them, and later changes follow.
  /// @return null when everything was read.
  std::shared_ptr<const change_batch> read();

  /// Whether the change has this reader's topic. A reader without a topic wants all.
  [[nodiscard]] bool wants(const published_change& change) const {
    return place_->first.empty() || change.topic == place_->first;
  }
  /// Everything up to here was read.
  [[nodiscard]] index_t read_up_to() const noexcept { return is_waiting_ ? of_.last_ : after_; }

 private:
  friend change_feed;
  [[nodiscard]] bool wants_some(bytes_view changes) const;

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

}  // namespace lockstep::replicated

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/state/detail/change_feed_impl.hpp"
#endif
