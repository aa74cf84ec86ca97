#include "live_files/restore.hpp"

#include "kit/values.hpp"
#include "live_files/content_hash.hpp"
#include "live_files/reading.hpp"

#include <fmt/format.h>

namespace lockstep::live_files {
namespace {

std::string refusal_of(const workspace& of, const std::string& path, std::optional<index_t> at) {
  const history& past = of.files.past();
  if (past.all().empty()) return "the history is empty";
  if (!at || *at < past.begin().index) {
    return fmt::format("the history does not reach back that far: its first change is {}", past.all().front().index);
  }
  if (*at > of.on.applied()) return fmt::format("index {} is in the future: the last one is {}", *at, of.on.applied());
  const bool is_known = of.files.all().find(path) || !past.newest(path, 1).empty();
  return is_known ? "" : "neither the folder nor the history has '" + path + "'; paths are relative to the folder";
}

/// For the command that undoes a run of deletions, only what that has deleted. Others may have deleted more since.
std::map<std::string, std::optional<item>> earlier_items(const machine& files, index_t at, const std::string& within,
                                                         restored which) {
  for (const deletion_run& each : files.deleted()) {
    if (which != restored::only_deleted || each.before != at || !is_within(each.within, within)) continue;
    auto all = deleted_in(each, files.past());
    std::erase_if(all, [&](const auto& one) { return !is_within(one.first, within); });
    return all;
  }
  return files.past().changed_since(at, within);
}

/// Returns the removals, children first, and then the other edits, parents first.
std::deque<edit> edits_back_to(const machine& files, index_t at, const std::string& within, restored which) {
  std::deque<edit> all;
  for (const auto& [path, was] : earlier_items(files, at, within, which)) {
    const item* const now = files.all().find(path);
    if (now ? which == restored::only_deleted || (was && was->looks_like(*now)) : !was) continue;
    edit& made = was ? all.emplace_back() : all.emplace_front();
    made.path = path;
    made.base = now ? now->version : 0;
    made.is = was;
    if (now) made.was = *now;
    made.is_anew = was.has_value();
  }
  // The folders above a restored path come back with their modes.
  const bool puts_any = !all.empty() && all.back().is;
  for (std::string above = parent_of(within); puts_any && !above.empty(); above = parent_of(above)) {
    if (files.all().find(above)) break;
    edit& made = all.emplace_front();
    made.path = above;
    made.is = files.past().changed_since(at, above)[above];
  }
  return all;
}

bool puts_file(const edit& one) { return one.is && one.is->kind == item_kind::file; }
bool puts_large_file(const edit& one) { return puts_file(one) && one.is->size > largest_inside; }
wanted_content content_of(const edit& one) { return {one.is->hash, one.is->size, one.path, one.is->author}; }

/// The room that the history needs for the contents that these edits take out of the folder.
std::uint64_t bytes_to_undo(const tree& now, const std::deque<edit>& edits) {
  std::map<content_hash, std::pair<std::size_t, std::uint64_t>> leaving;  // how many files, and their size
  for (const edit& each : edits) {
    const item* const old = now.find(each.path);
    if (old && old->kind == item_kind::file) leaving[old->hash] = {leaving[old->hash].first + 1, old->size};
  }
  for (const edit& each : edits) {
    if (puts_file(each)) leaving.erase(each.is->hash);
  }
  std::uint64_t bytes = 0;
  for (const auto& [hash, files] : leaving) {
    if (files.first == now.count(hash)) bytes += store::room_for(files.second);
  }
  return bytes;
}

/// @return why the content is unavailable; empty if the edit can be proposed.
awaitable<std::string> attach_content(transfers& contents, edit& to) {
  const wanted_content wanted = content_of(to);
  const hold_answer here = co_await contents.hold(wanted, time_point::max());
  if (!here.is_held) co_return here.trouble;
  const file_ptr file = contents.open(wanted.hash);
  if (wanted.size > largest_inside) {
    to.way = content_way::beside;
    const block_sums unknown;
    co_return co_await contents.spread(wanted, file, unknown);
  }
  to.way = content_way::inside;
  to.content = read_start(*file, wanted.size);
  co_return hash_of(as_bytes(to.content)) == wanted.hash ? "" : download::unavailable;
}

awaitable<void> commit_restored(workspace& of, change& made, restore_result& result) {
  std::optional<std::vector<verdict>> answer;
  while (!answer) answer = co_await of.commit(made);
  const std::vector<verdict>& verdicts = *answer;
  for (std::size_t i = 0; i < verdicts.size(); ++i) {
    if (verdicts[i].is == verdict::what::taken) {
      ++result.changed;
    } else {
      const std::string& copy = verdicts[i].path;
      result.failed[made.edits[i].path] = copy.empty() ? "it was edited meanwhile" : "its place is taken; see " + copy;
    }
  }
}

std::optional<index_t> index_of(const workspace& of, const restore_request& asked) {
  return asked.index ? asked.index : of.files.past().index_at(asked.time_ns);
}

/// Finds the edits, and checks that they can be made and undone.
awaitable<restore_result> prepare(workspace& of, transfers& contents, const restore_request& asked, restored which,
                                  std::deque<edit>& left) {
  restore_result result;
  const std::optional<index_t> at = index_of(of, asked);
  result.refusal = refusal_of(of, asked.path, at);
  if (!result.refusal.empty()) co_return result;
  result.at = *at;
  result.before = of.files.past().all().back().index;

  // Contents first: a file's newer name must not be removed when its older one cannot be brought back.
  left = edits_back_to(of.files, *at, asked.path, which);
  const numbered_job fetch = [&](std::size_t number) -> awaitable<void> {
    if (!puts_file(left[number])) co_return;
    const wanted_content wanted = content_of(left[number]);
    const hold_answer here = co_await contents.hold(wanted, time_point::max());
    if (!here.is_held) result.failed[wanted.path] = here.trouble;
  };
  co_await run_overlapped(left.size(), of.on.delays().files_at_once(), fetch);
  if (!result.failed.empty()) {
    result.refusal = "old versions are missing, so nothing was restored; start all nodes, or restore single paths";
    co_return result;
  }
  if (const std::uint64_t bytes = bytes_to_undo(of.files.all(), left); bytes > of.options.history_bytes) {
    result.refusal = "nothing was restored, because it could not be undone: the newer files need " +
                     examples::format_size(static_cast<double>(bytes)) +
                     " of --history. Raise that, restore single paths, or move those files away first";
  }
  co_return result;
}

/// An answer is one frame.
constexpr std::size_t most_listed_bytes = 256 * 1024;
std::size_t listed_bytes(const std::string& path, const std::optional<item>& is) {
  return path.size() + 2 * sizeof(item) + (is ? is->target.size() : 0);
}

}  // namespace

awaitable<restore_preview> preview_restore(workspace& of, transfers& contents, restore_request asked, restored which) {
  std::deque<edit> edits;
  restore_preview plan;
  plan.result = co_await prepare(of, contents, asked, which, edits);
  plan.result.changed = edits.size();
  std::size_t bytes = 0;
  for (const edit& each : edits) {
    if (puts_file(each)) contents.unpin(each.is->hash);
    bytes += listed_bytes(each.path, each.is);
    if (bytes > most_listed_bytes) continue;
    const item* const now = of.files.all().find(each.path);
    plan.steps.push_back({0, 0, 0, each.path, now ? std::optional(*now) : std::nullopt, each.is});
  }
  co_return plan;
}

listing_page list_earlier(const workspace& of, const listing_request& asked) {
  listing_page page;
  const std::optional<index_t> at = index_of(of, asked.of);
  page.refusal = refusal_of(of, asked.of.path, at);
  if (!page.refusal.empty()) return page;
  page.at = *at;
  std::map<std::string, std::optional<item>> then = of.files.past().changed_since(*at, asked.of.path);
  const tree::items& now = of.files.all().all();
  std::size_t bytes = 0;
  for (auto each = now.upper_bound(asked.after); each != now.end() && bytes < most_listed_bytes; ++each) {
    if (is_within(each->first, asked.of.path) && then.insert(*each).second)
      bytes += listed_bytes(each->first, each->second);
  }
  bytes = 0;
  for (auto each = then.upper_bound(asked.after); each != then.end() && bytes < most_listed_bytes; ++each) {
    if (!each->second) continue;
    bytes += listed_bytes(each->first, each->second);
    page.items.emplace(each->first, *each->second);
  }
  return page;
}

awaitable<restore_result> restore(workspace& of, transfers& contents, restore_request asked, restored which) {
  std::deque<edit> left;
  restore_result result = co_await prepare(of, contents, asked, which, left);
  if (!result.refusal.empty()) co_return result;
  for (const edit& each : left) {
    if (puts_file(each)) contents.pin(each.is->hash);
  }

  // Large files are spread side by side. Small ones are read one record at a time, because an edit holds their content.
  std::deque<std::string> troubles(left.size());
  const numbered_job spread = [&](std::size_t number) -> awaitable<void> {
    if (puts_large_file(left[number])) troubles[number] = co_await attach_content(contents, left[number]);
  };
  for (std::size_t prepared = 0, record_bytes = most_record_bytes; !left.empty();) {
    if (prepared == 0) {
      prepared = std::min<std::size_t>(left.size(), most_edits);
      co_await run_overlapped(prepared, of.on.delays().files_at_once(), spread);
    }
    change made;
    std::size_t bytes = 0;
    for (; prepared != 0 && bytes < record_bytes; --prepared, left.pop_front()) {
      edit& next = left.front();
      std::string trouble = std::move(troubles.front());
      troubles.pop_front();
      if (puts_file(next) && !puts_large_file(next)) trouble = co_await attach_content(contents, next);
      bytes += bytes_of(next);
      if (trouble.empty()) {
        made.edits.push_back(std::move(next));
      } else {
        result.failed[next.path] = trouble;
      }
    }
    const time_point began = of.on.now();
    co_await commit_restored(of, made, result);
    record_bytes = of.on.delays().next_record_bytes(bytes, of.on.now() - began);
  }
  co_return result;
}

}  // namespace lockstep::live_files
