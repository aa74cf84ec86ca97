// workspace: the state that the parts of a replica share.
#pragma once

#include "live_files/hint.hpp"
#include "live_files/host.hpp"
#include "live_files/ignore.hpp"
#include "live_files/machine.hpp"
#include "live_files/proposer.hpp"
#include "live_files/reading.hpp"
#include "live_files/seen_journal.hpp"
#include "live_files/store.hpp"

#include <lockstep/async/task_group.hpp>

#include <functional>
#include <map>
#include <set>
#include <string>

namespace lockstep::live_files {

struct replica_options {
  replica_options() {}

  node_id id = 0;
  bool syncs = true;  ///< whether a content is durable before it is placed, or counts as held
  ignore_rules ignored;
  std::uint64_t history_bytes = std::uint64_t{1} << 30;
  /// Large files leave this much of the disk to the Raft log and to small files.
  std::uint64_t reserve_bytes = 64 << 20;
  std::uint64_t unsynced_bytes = recent_contents::default_budget;
  bool knows_new_records = true;  ///< false: the simulator's stand-in for an older release
};

struct workspace {
  workspace(env& in, replica_options with, folder& of_users, folder& own)
      : options(std::move(with)),
        users(of_users),
        state(own),
        contents(own),
        recent(contents, options.unsynced_bytes),
        files(contents, recent, options.id),
        on(in),
        changes(files, {std::bind_front(&host::now, &on), std::bind_front(&host::wall_now, &on),
                        std::bind_front(&host::commit, &on)}),
        journal(in, known, options.syncs),
        tasks(in.get_executor()) {}
  workspace(const workspace&) = delete;

  /// A file of the folder that has this content; null: there is none.
  [[nodiscard]] file_ptr open_known(const content_hash& hash) const {
    for (const std::string& path : known.files_with(hash)) {
      file_ptr opened = open_if_readable(path);
      if (opened && !known.doubts().contains(path) && opened->look().is_same_file(known.find(path)->disk))
        return opened;
    }
    return nullptr;
  }
  [[nodiscard]] file_ptr open_if_readable(const std::string& path) const {
    try {
      return is_path(path) ? users.open(path) : nullptr;
    } catch (const std::system_error&) {
      return nullptr;
    }
  }
  /// An item's mode, with the group's rights that a local ACL withheld when the item was placed.
  [[nodiscard]] std::uint32_t replicated_mode(const std::string& path, const stamp& disk) const {
    const known_item* const placed = known.find(path);
    const item* const agreed = files.all().find(path);
    const bool is_as_placed = placed && agreed && placed->version == agreed->version && placed->disk.mode == disk.mode;
    return is_as_placed ? disk.mode | (agreed->mode & 0070U) : disk.mode;
  }
  [[nodiscard]] bool ignores(const std::string& path, item_kind kind) const {
    return options.ignored.matches(path, kind == item_kind::folder);
  }

  /// Notes that the path is about to get `next`, or to lose its item, unless an edit of it is in flight.
  void note_placement(const std::string& path, std::optional<known_item> next, const std::string& side = "",
                      stamp stage = {}) {
    if (busy.contains(path)) return;
    if (!side.empty()) stage = state.look(parent_of(side)).value_or(stamp());
    known.note(path, {work_note::of::placement, std::move(next), 0, side, stage});
  }
  /// Whether that note still stands. Anything that the scanner finds there ends it.
  [[nodiscard]] bool may_place(const std::string& path) const {
    const auto found = known.notes().find(path);
    return found != known.notes().end() && found->second.is == work_note::of::placement;
  }
  void drop_placement(const std::string& path) {
    if (may_place(path)) known.drop_note(path);
  }

  /// As proposer::commit().
  awaitable<std::optional<std::vector<verdict>>> commit(change& made) {
    co_await recent.keep_copies(made, options.syncs);
    co_return co_await changes.commit(made);
  }

  /// Forgets a path that has left the folder.
  void forget(const std::string& path) {
    known.erase(path);
    look_above(path);
  }
  /// The removal of a folder waits for the paths in it.
  void look_above(const std::string& path) const {
    if (const std::string above = parent_of(path); !above.empty()) look_at(above, hint::found);
  }

  const replica_options options;
  folder& users;
  folder& state;
  store contents;
  recent_contents recent;
  machine files;
  host on;
  proposer changes;
  seen known;
  seen_journal journal;

  std::set<std::string> busy;  ///< paths whose edits are in flight

  std::function<void(const std::string& path, hint what)> look_at;  ///< for the outbox
  std::function<void(const std::string& path)> put_in_place;        ///< for the inbox
  /// Asks for hints about a folder's items. Called before the folder is listed.
  std::function<void(const std::string& path)> watch = [](const std::string&) {};
  /// Tells why missing files are restored instead of counting as deleted.
  std::function<void(const std::string& why)> on_refill = [](const std::string&) {};
  /// Tells of an item that has more rights now than a user had given it.
  std::function<void(const std::string& path)> on_widened = [](const std::string&) {};
  /// Tells where in the node's directory an ignored item of a deleted folder is now.
  std::function<void(const std::string& path, const std::string& to)> on_set_aside = [](auto&, auto&) {};

  task_group tasks;
};

/// The text of a failure that concerns one file. Rethrows the node's shutdown.
inline std::string reason_of(const std::system_error& error) {
  if (is_cancelled(error.code())) throw error;
  return error.what();
}

}  // namespace lockstep::live_files
