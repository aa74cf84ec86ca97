// delivery_mark: remembers the last delivered message across restarts, so that the node never truncates it.
//
// DIR/delivered has the format of storage/commit_file.hpp. It survives any crash of the process. A power loss may leave
// an older position or none.
#pragma once

#include "lockstep/env/replace_file.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/storage/commit_file.hpp"

#include <algorithm>
#include <optional>
#include <string>

namespace lockstep::sequencer::detail {

/// Does nothing until open().
template <environment Env>
class delivery_mark {
 public:
  delivery_mark(Env& env, const std::string& directory, basic_append_log<Env>& log)
      : env_(env), log_(log), path_(file_paths::join(directory, "delivered")) {}

  /// @param has  the program's own last message.
  void open(const position& has) {
    try {
      file_.emplace(env_, path_);
    } catch (const system_error& error) {
      if (!lockstep::detail::needs_other_copy(error) || lockstep::detail::remove_if_present(env_, path_)) throw;
      file_.emplace(env_, path_);
    }
    for (const position& each : {has, file_->last()}) {
      if (log_.position_at(each.index) == each) index_ = std::max(index_, each.index);
    }
  }

  /// The last message of the log that is known to have been delivered.
  [[nodiscard]] index_t index() const noexcept { return index_; }
  /// The message that the file names, even if the log lacks it.
  [[nodiscard]] index_t named() const noexcept { return file_ ? file_->last().index : 0; }

  /// Call it before the program gets the message.
  void advance(index_t to) {
    if (!file_ || to <= index_) return;
    file_->note(*log_.position_at(to), 0);
    index_ = to;
  }

  /// For a node that has failed, and writes no checkpoint. Its first error is the one to report.
  awaitable<void> try_sync() {
    if (!file_) co_return;
    const std::string directory = file_paths::parent(path_);
    (void)co_await file_->sync();
    (void)co_await env_.sync_directory(directory, sync_on::disk_thread);
  }

 private:
  Env& env_;
  basic_append_log<Env>& log_;
  const std::string path_;
  std::optional<replicated::basic_commit_file<Env>> file_;
  index_t index_ = 0;
};

}  // namespace lockstep::sequencer::detail
