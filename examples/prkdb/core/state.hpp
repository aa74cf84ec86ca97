// state: the result of applying the log. It does not parse values and needs no registered types, so no record of a
// correct leader can stop a follower.
#pragma once

#include "prkdb/core/engine.hpp"
#include "prkdb/core/lineage.hpp"
#include "prkdb/core/mutation.hpp"

#include <lockstep/raft/state_machine.hpp>

#include <map>

namespace lockstep::prkdb {

/// Stored as `| version u64 | history (text) | value |`. The views are valid until the state is next used.
struct entry {
  index_t version = 0;  ///< of the record that wrote it; 0: there is no entry
  std::string_view history;
  std::string_view value;  ///< empty: removed

  static entry of(std::string_view stored);
};

using counts = std::map<std::string, std::uint64_t, std::less<>>;

/// Committed together with the entries.
struct state_summary {
  position at;  ///< of the last record applied
  lineage leaders;
  counts changes;  ///< by collection
};

/// A raft::state_machine, and in RocksDB a raft::stored_machine. Thread safety: none.
class state {
 public:
  explicit state(std::unique_ptr<engine> in);

  [[nodiscard]] const state_summary& summary() const noexcept { return summary_; }
  [[nodiscard]] const position& at() const noexcept { return summary_.at; }
  /// False while a snapshot is loaded, and when that has failed.
  [[nodiscard]] bool is_whole() const noexcept { return is_whole_; }
  /// Rises when the state is replaced.
  [[nodiscard]] std::uint64_t generation() const noexcept { return generation_; }

  entry find(std::string_view collection, std::string_view key);
  std::unique_ptr<engine::view> view_from(std::string_view storage_key) { return engine_->view_from(storage_key); }

  /// Appends a byte to `result` if the record is rejected. Skips what the engine has kept from the last process.
  void apply(const raft::entry& next, byte_buffer& result);
  void begin_epoch(const position& at, claim by);

  /// Whether a condition of the record failed. Such a record is in the log, and has changed nothing.
  bool was_rejected(index_t index);
  void forget_rejections(index_t before);

  /// See snapshot.hpp.
  awaitable<void> snapshot(raft::snapshot_sink& to);
  /// Keeps a state that is ahead of the snapshot.
  awaitable<void> restore(raft::snapshot_source& from);
  void clear();
  /// Writes the users' entries. @throws error: unavailable while the engine is ahead of the applied records.
  awaitable<void> digest(raft::snapshot_sink& to);

  std::optional<std::string> stored();
  void commit(std::string_view mark);
  awaitable<void> sync() { return engine_->sync(); }

  /// Changes by collection that this process has applied after the record `counted_after`. They never fall.
  counts counted;
  index_t counted_after = 0;

 private:
  template <class Change>
  void commit_with(Change change);
  static awaitable<void> write_entries(engine::view& all, raft::snapshot_sink& to);

  const std::unique_ptr<engine> engine_;
  state_summary summary_;
  mutation_reader reader_;
  index_t given_ = 0;  // the last record that apply() was given
  bool is_whole_ = true;
  std::uint64_t generation_ = 0;
};

}  // namespace lockstep::prkdb
