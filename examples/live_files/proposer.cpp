#include "live_files/proposer.hpp"

#include "live_files/merge.hpp"
#include "live_files/protocol.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

/// If a file has taken a folder's name, the tree makes the folders below that one without a look at folder_modes, and
/// stored records must replay so. Private folders therefore get edits, which change nothing while they exist.
/// @param added  gets their positions.
static change with_private_folders(const change& of, std::vector<std::size_t>& added) {
  change made{of.author, {}, of.folder_modes, of.clock_error_ns};
  std::map<std::string, std::uint32_t> modes = of.folder_modes;
  for (const edit& each : of.edits) {
    modes.erase(each.path);
    std::size_t slash = merge(each, nullptr).stays ? each.path.find('/') : std::string::npos;
    while (slash != std::string::npos && (slash = each.path.find('/', slash + 1)) != std::string::npos) {
      const auto named = modes.extract(each.path.substr(0, slash));
      if (!named || (default_folder_mode & ~named.mapped()) == 0) continue;
      item folder;
      folder.kind = item_kind::folder;
      folder.mode = named.mapped();
      added.push_back(made.edits.size());
      made.edits.push_back({named.key(), 0, folder, content_way::known, {}, folder, true});
    }
    made.edits.push_back(each);
  }
  return made;
}

awaitable<std::optional<std::vector<verdict>>> proposer::commit(change& made) {
  // An empty change reads the clock. An error is read again, because log time stops while there is no leader.
  if (!last_ || (clock_error() != 0s && on_.now() > last_->at + 10s)) co_await fence(made.author);
  made.clock_error_ns = clock_error().count();
  std::optional<old_proposal> old;
  if (!files_.has_new_records()) old.emplace(made, files_.all(), files_.past().last_index());
  std::vector<std::size_t> added;
  const byte_buffer command = old ? to_command(old->record()) : to_command(with_private_folders(made, added));
  std::optional<std::vector<verdict>> verdicts = co_await commit_and_read_clock(command);
  if (!verdicts) co_await fence(made.author);  // a read would not wait for a record that is not committed yet
  if (verdicts && old) verdicts = old->verdicts(*verdicts);
  for (; verdicts && !added.empty(); added.pop_back())
    verdicts->erase(verdicts->begin() + static_cast<std::ptrdiff_t>(added.back()));
  co_return verdicts;
}

awaitable<void> proposer::commit_nothing(node_id author, bool is_new_record) {
  const byte_buffer command = is_new_record ? to_command(change{author, {}}) : to_command(old_change{author, {}});
  for (std::optional<std::vector<verdict>> answer; !answer;) answer = co_await commit_and_read_clock(command);
}

awaitable<std::optional<std::vector<verdict>>> proposer::commit_and_read_clock(const byte_buffer& command) {
  const time_point sent = on_.now();
  const byte_buffer answer = co_await on_.commit(command.view());
  if (answer.empty()) co_return std::nullopt;
  if (on_.now() < sent + 1s) last_ = reading{on_.now(), duration(files_.time_ns())};
  co_return decoded<std::vector<verdict>>(answer.view());
}

duration proposer::clock_error() const {
  if (!last_) return 0s;
  const duration error = last_->log_time + (on_.now() - last_->at) - on_.wall_now().time_since_epoch();
  return std::chrono::abs(error) > 2s ? error : 0s;
}

}  // namespace lockstep::live_files
