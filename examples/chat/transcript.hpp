// transcript: the messages that a node has delivered, as human-readable JSON lines that `chat_log` can verify.
//
// The file is derived from the durable log, which also serves all reads. So it is never synced, and missing, torn or
// changed lines are rewritten from the log.
#pragma once

#include "chat/record.hpp"

#include <cstddef>
#include <cstdint>
#include <string>
#include <system_error>
#include <vector>

namespace lockstep::chat {

/// The caller ensures that no other process uses the file. Thread safety: none.
class transcript {
 public:
  /// Opens or creates the file, and truncates it at the first line that breaks the chain.
  /// @throws system_error naming the file.
  explicit transcript(std::string path);
  transcript(const transcript&) = delete;
  ~transcript();

  /// The position of the last appended message, flushed or not; {} if there is none.
  [[nodiscard]] const position& last() const noexcept { return last_; }
  /// Whether the file has a different message at that number. False if the file ends before it.
  [[nodiscard]] bool has_other(const position& at);
  /// How many bytes were dropped when it was opened, and why: "line 2 was changed, or is torn".
  [[nodiscard]] std::uint64_t dropped() const noexcept { return dropped_; }
  [[nodiscard]] const std::string& flaw() const noexcept { return flaw_; }
  [[nodiscard]] const std::string& path() const noexcept { return path_; }

  /// @param next  follows last().
  void append(const ordered_message& next);
  /// Drops the messages after `keep`.
  void truncate(index_t keep);
  /// Writes the appended messages. After a failure the file ends with the last complete line, which becomes last().
  std::error_code flush();

  /// Checks that no other process has removed, replaced, emptied or extended the file. If one has, starts a new file,
  /// and last() is {}.
  /// @param failed  why the new file could not be created; the next call retries.
  bool is_intact(std::error_code& failed);

  /// Renames the file and starts a new one. @return the old file's new name.
  /// @throws system_error naming the file.
  std::string set_aside();

 private:
  [[nodiscard]] std::uint64_t offset_of(index_t index) const noexcept;
  [[nodiscard]] std::error_code read_bytes(std::uint64_t from, std::string& bytes) const;
  void scan();
  void cut(index_t keep);
  void forget();
  std::error_code open(int flags);
  [[noreturn]] void fail(const char* what, const std::error_code& why) const;

  const std::string path_;
  int file_ = -1;                    // -1 while the file cannot be created
  std::vector<std::uint64_t> ends_;  // ends_[n - 1] is the offset after message n
  std::string unwritten_;
  std::uint64_t written_ = 0;
  std::uint64_t dropped_ = 0;
  std::string flaw_;
  position last_;
};

}  // namespace lockstep::chat
