// endpoint: the target of reads and writes. It is a node in this process, a client of other nodes, or several
// partitions. The structs are also the messages between programs, so fields may only be added at their ends.
#pragma once

#include "prkdb/core/error.hpp"
#include "prkdb/core/token.hpp"

#include <lockstep/env/env.hpp>

#include <optional>

namespace lockstep::prkdb {

struct write_op {
  std::string collection;
  std::string key;
  std::optional<std::string> value{};   ///< a JSON object; nothing removes the key
  std::optional<index_t> if_version{};  ///< 0: the key must be missing
  /// JSON pointers to objects of `value` that keep the stored fields which they lack.
  std::vector<std::string> keeps_fields_in{};
};

/// Applied whole or not at all. No key twice.
using write_batch = std::vector<write_op>;
/// With the limit of its bytes, this lets a record's changes fit into one message.
inline constexpr std::size_t max_batch_changes = 4096;

/// How new a read must be. By default a node answers with what it has.
struct freshness {
  write_token after{};
  duration wait = std::chrono::seconds(5);  ///< for `after`
  std::optional<duration> max_staleness{};
  bool latest = false;  ///< linearizable in a cluster; otherwise only a leader answers
};

struct scan_request {
  std::string collection;  ///< empty: all
  std::string from{};      ///< the first and the last key; empty: no bound
  std::string to{};
  std::string resume{};  ///< from the previous page
  std::uint32_t limit = 1000;
  freshness fresh{};
  bool with_history = false;  ///< for regions: also removed keys

  /// Narrows the bounds to the keys that begin with `prefix`, and are no whole numbers.
  void keep_to_prefix(const std::string& prefix);
};

struct changes_request {
  std::string collection;  ///< empty: all
  write_token since{};
  std::uint32_t limit = 100;  ///< a batch that crosses it comes whole
  duration wait{0};           ///< while there is no change
  bool with_history = false;  ///< for regions; only a leader answers
};

/// A stored record, or a change.
struct item {
  std::string collection;
  std::string key;
  std::string value;  ///< empty: removed
  index_t version = 0;
  std::string history{};
  /// For a change, the position to resume from. Within a batch it precedes the batch, so that nothing is missed.
  write_token token{};

  /// Builds an item from an engine's key and value, without the history.
  static item of(std::string_view storage_key, std::string_view stored);
  /// Formats the item as one line of JSON.
  [[nodiscard]] std::string line() const;
  [[nodiscard]] std::size_t bytes() const { return key.size() + value.size() + history.size(); }
};

/// A page ends early after about this much.
inline constexpr std::size_t page_bytes = std::size_t{1} << 20;

/// Of a node that has not caught up since its start.
inline constexpr duration unknown_staleness = duration::max();

struct page {
  std::vector<item> items;
  write_token token;  ///< the state that was scanned; for changes, where to resume
  bool has_more = false;
  std::string resume;  ///< where an unfinished scan continues
  duration staleness{0};
  partition of;
};

/// All calls throw `error`. Arguments stay until the call completes. Thread safety: none.
class endpoint {
 public:
  virtual ~endpoint() = default;
  /// Cancellation: the outcome is unknown.
  virtual awaitable<write_token> write(const write_batch& batch) = 0;
  virtual awaitable<page> scan(const scan_request& asked) = 0;
  virtual awaitable<page> changes(const changes_request& asked) = 0;

  /// A page with the key's item, or without an item.
  awaitable<page> get(std::string collection, std::string key, const freshness& fresh);
  /// The token of all that is applied now.
  awaitable<write_token> current_token();
  /// The names of the collections that have a record, in order.
  awaitable<std::vector<std::string>> collections(freshness fresh);
};

}  // namespace lockstep::prkdb
