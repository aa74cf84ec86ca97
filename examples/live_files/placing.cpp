#include "live_files/placing.hpp"

#include "live_files/reading.hpp"

namespace lockstep::live_files {
namespace {

/// Runs before a move, so that readers rarely see one undone, and again after it, when no user can interfere.
placement check_old(const folder& in, const std::string& path, const known_item& expected) {
  // The writer is checked before the stamp: if it closes the file in between, the stamp shows its change.
  const bool is_written = expected.disk.kind == item_kind::file && in.has_writer(path);
  const std::optional<stamp> now = in.look(path);
  if (!now || !now->is_same_file(expected.disk)) return placement::edited;
  if (now->kind == item_kind::folder && !in.list(path).empty()) return placement::not_empty;
  // A write within one tick of the clock does not show in the stamp.
  const file_ptr file = now->kind == item_kind::file && now->size <= largest_inside ? in.open(path) : nullptr;
  if (file && hash_at_once(*file) != expected.hash) return placement::edited;
  return is_written ? placement::in_use : placement::done;
}

}  // namespace

placement move_into(folder& users, const std::string& path, const side_path& side, const known_item* expected) {
  const placement before = expected ? check_old(users, path, *expected) : placement::done;
  if (before != placement::done) return before;
  const move_mode how = expected ? move_mode::exchange : move_mode::no_replace;
  std::error_code failed = side.in.move(side.path, users, path, how);
  if (failed == std::errc::file_exists) return placement::edited;
  if (failed == std::errc::no_such_file_or_directory) return expected ? placement::edited : placement::no_parent;
  if (failed) throw std::system_error(failed);
  const placement after = expected ? check_old(side.in, side.path, *expected) : placement::done;
  if (after != placement::done) failed = side.in.move(side.path, users, path, how);
  if (failed) throw std::system_error(failed);
  return after;
}

placement move_out_of(folder& users, const std::string& path, const side_path& side, const known_item& expected) {
  if (const placement before = check_old(users, path, expected); before != placement::done) return before;
  std::error_code failed = users.move(path, side.in, side.path, move_mode::no_replace);
  if (failed == std::errc::no_such_file_or_directory) return placement::edited;
  if (failed) throw std::system_error(failed);
  const placement after = check_old(side.in, side.path, expected);
  if (after != placement::done) failed = side.in.move(side.path, users, path, move_mode::no_replace);
  if (failed) throw std::system_error(failed);
  return after;
}

}  // namespace lockstep::live_files
