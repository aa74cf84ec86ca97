#include "live_files/doubts.hpp"

namespace lockstep::live_files {
namespace {

constexpr const char* marker = "stage/restored";

/// Whether a file was moved here from the former folder. is_same_inode() is not enough: without a birth time, it takes
/// an unpacked file that has got a free inode number for the old one.
bool was_moved_here(const stamp& was, const stamp& is) {
  return was.is_same_file(is) || (was.inode == is.inode && was.born_ns == is.born_ns && is.born_ns != 0);
}

}  // namespace

awaitable<void> doubts::check_folder() {
  noted_up_to_ = of_.known.upto();
  is_replaced_ = of_.state.look(marker).has_value();
  if (of_.known.all().empty() && of_.known.notes().empty()) co_return;
  if (!of_.known.describes(of_.users)) {
    co_await mark_replaced("not the folder that it was");
  } else if (of_.users.list("").empty()) {
    co_await mark_replaced("empty");
  }
}

awaitable<void> doubts::mark_replaced(std::string why) {
  is_replaced_ = true;
  of_.on_refill(why);
  try {
    const file_ptr file = of_.state.create(marker);
    co_await file->sync();
  } catch (const std::system_error& error) {
    if (is_cancelled(error.code())) throw;  // on a full disk, only this incarnation knows
  }
}

void doubts::clear_tree(const std::string& path) {
  clear(path);
  for (std::set<std::string>* const paths : {&suspects_, &unreadable_}) {
    auto each = paths->lower_bound(path + "/");
    while (each != paths->end() && is_within(*each, path)) each = paths->erase(each);
  }
}

void doubts::finish() {
  if (!of_.state.look(marker) || !of_.state.erase(marker)) is_replaced_ = false;
}

/// A journal from a backup lacks the node's later changes. If the former item is there nevertheless, and has been moved
/// since, it is not merely behind the group: a user has put it back.
void doubts::check_own_changes() {
  for (const event& each : of_.files.past().all()) {
    const known_item* const known = each.author == of_.options.id ? of_.known.find(each.path) : nullptr;
    if (!known || known->version == 0 || known->version >= each.index) continue;
    if (!each.before || (each.after && each.after->has_content_of(*each.before))) continue;
    try {
      const std::optional<stamp> disk = of_.users.look(each.path);
      if (disk == known->disk) continue;
      const bool may_return = !disk && !each.after;  // the node would then remove it, as for another node's deletion
      if (!may_return && !disk.value_or(stamp()).is_same_file(known->disk)) continue;
      of_.known.erase(each.path);
      suspects_.insert(each.path);
    } catch (const std::system_error&) {
      // The scanner reports this path.
    }
  }
}

/// A release up to 0.4.0 could stop before it had noted its last changes. A user's next edit was made from those.
void doubts::adopt_unnoted_changes() {
  for (const event& each : of_.files.past().all()) {
    const known_item* const known = of_.known.find(each.path);
    const bool is_unnoted = known ? known->version != 0 && known->version < each.index : each.index > noted_up_to_;
    if (each.author != of_.options.id || !each.after || !is_unnoted || original_of(each.path) != each.path) continue;
    const file_ptr file = of_.open_if_readable(each.path);
    if (!file || (known && file->look().is_same_file(known->disk))) continue;
    const item& sent = *each.after;
    of_.known.set(each.path,
                  {{sent.kind, sent.mode, 0, sent.size, sent.modified_ns}, sent.hash, each.index, sent.target});
  }
}

awaitable<void> doubts::check_files() {
  if (of_.known.lacks_notes()) adopt_unnoted_changes();
  of_.known.begin_notes();
  check_own_changes();
  if (!is_replaced_) co_return;
  const listing found = co_await list_all();
  std::vector<std::string> gone;
  for (const auto& [path, known] : of_.known.all()) {
    const auto disk = found.find(path);
    if (disk == found.end() || !was_moved_here(known.disk, disk->second)) gone.push_back(path);
  }
  for (const std::string& path : gone) of_.known.erase(path);
  for (const auto& [path, disk] : found) {
    if (!of_.known.find(path)) suspects_.insert(path);
  }
  has_checked_ = true;
}

awaitable<doubts::listing> doubts::list_all() {
  listing found;
  std::vector<std::string> left{""};
  for (std::size_t count = 1; !left.empty(); ++count) {
    if (count % 500 == 0) co_await let_others_run();
    const std::string path = std::move(left.back());
    left.pop_back();
    try {
      const std::optional<stamp> disk = of_.users.look(path);
      if (!disk || disk->kind == item_kind::other || of_.ignores(path, disk->kind)) continue;
      if (!path.empty()) found.emplace(path, *disk);
      if (disk->kind != item_kind::folder) continue;
      for (const std::string& name : of_.users.list(path)) left.push_back(join_path(path, name));
    } catch (const std::system_error&) {
      // The scanner reports this path.
    }
  }
  co_return found;
}

}  // namespace lockstep::live_files
