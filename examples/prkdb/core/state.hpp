// state: the result of applying the log. It does not parse values and needs no registered types, so no record of a
// correct leader can stop a follower.
#pragma once

#include "prkdb/core/engine.hpp"
#include "prkdb/core/entry.hpp"
#include "prkdb/core/lineage.hpp"
#include "prkdb/core/mutation.hpp"
#include "prkdb/core/settings.hpp"

#include <lockstep/state/state_machine.hpp>

#include <map>

namespace lockstep::prkdb {

/// The version that users see of a write is its record's index, until a leader begins an era. It does so when the
/// indexes after its log's end may have named other writes: after a promotion or a restore.
struct version_eras {
  std::map<index_t, index_t> first_versions;  ///< by the index of the era's first record

  [[nodiscard]] index_t of(index_t index) const {
    const auto next = first_versions.upper_bound(index);
    return next == first_versions.begin() ? index : std::prev(next)->second + index - std::prev(next)->first;
  }
};

/// Committed together with the entries.
struct state_summary {
  position at;  ///< of the last record applied
  lineage leaders;
  counts changes;  ///< by collection
};

/// A replicated::state_machine, and in RocksDB a replicated::stored_machine. Thread safety: none.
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
  std::unique_ptr<engine::view> values_between(std::string first, std::string end) {
    return engine_->values_between(std::move(first), std::move(end));
  }

  /// The internal entry with the database_settings.
  static constexpr std::string_view settings_key = "settings";
  [[nodiscard]] const database_settings& settings() const noexcept { return settings_; }
  /// Rises when they may have changed.
  [[nodiscard]] std::uint64_t settings_revision() const noexcept { return settings_revision_; }

  [[nodiscard]] const version_eras& eras() const noexcept { return eras_; }
  [[nodiscard]] index_t version_of(index_t index) const { return eras_.of(index); }
  /// Appends the mutation that begins an era.
  static void append_era(byte_buffer& record, index_t first_version);

  /// Appends a byte to `result` if the record is rejected. Skips what the engine has kept from the last process.
  void apply(const replicated::entry& next, byte_buffer& result);
  void begin_epoch(const position& at, const claim& by);

  /// Whether a condition of the record failed. Such a record is in the log, and has changed nothing.
  bool was_rejected(index_t index);
  void forget_rejections(index_t before);

  /// See snapshot.hpp.
  awaitable<void> snapshot(replicated::snapshot_sink& to);
  /// Keeps a state that is ahead of the snapshot.
  awaitable<void> restore(replicated::snapshot_source& from);
  void clear();
  /// Writes the users' entries. @throws error: unavailable while the engine is ahead of the applied records.
  awaitable<void> digest(replicated::snapshot_sink& to);

  std::optional<std::string> stored();
  void commit(std::string_view mark);
  awaitable<void> sync() { return engine_->sync(); }
  [[nodiscard]] std::uint64_t room_needed() { return engine_->room_needed(); }
  void compact() { engine_->compact(); }

  /// Changes by collection that this process has applied after the record `counted_after`. They never fall.
  counts counted;
  index_t counted_after = 0;
  /// Is told each change's collection, and the position before its record. No collection: the state was replaced.
  std::function<void(std::string_view collection, const position& before)> on_change = [](auto, const auto&) {};

 private:
  template <class Change>
  void commit_with(Change change, const std::vector<mutation>& all = {});
  void read_internal_entries();
  void note_internal(std::string_view key, const entry& written);
  static awaitable<void> write_entries(engine::view& all, replicated::snapshot_sink& to);

  const std::unique_ptr<engine> engine_;
  state_summary summary_;
  counts recent_;  // those in the stored summary; each of the others has a key of its own
  database_settings settings_;
  std::uint64_t settings_revision_ = 0;
  version_eras eras_;
  mutation_reader reader_;
  index_t given_ = 0;  // the last record that apply() was given
  bool is_whole_ = true;
  std::uint64_t generation_ = 0;
};

}  // namespace lockstep::prkdb
