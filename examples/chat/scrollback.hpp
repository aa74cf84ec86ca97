// scrollback: the messages that a client shows, and the state of its own ones. Pure.
//
//   [seq=5] node_102: Good morning
//   ✓ seq=6 Hello from node 1!
//   … How are you?                        pending messages come last
//   ✗ not delivered, /retry: Anybody?
#pragma once

#include "chat/outcome.hpp"
#include "chat/protocol.hpp"

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::chat {

/// "[seq=5] node_102: Good morning", printable.
std::string to_line(const ordered_message& of);
/// "✓ seq=6", "✗ not delivered, /retry".
std::string to_line(const outcome& of);
/// Describes a truncation.
std::string to_line(const truncated& of);

/// The kind of a row, which decides its colour.
enum class look : std::uint8_t { message, notice, own, pending, failed };

class scrollback {
 public:
  struct row {
    std::string text;
    look as = look::message;
  };

  void say(std::uint64_t which, std::string_view text);
  void on_outcome(std::uint64_t which, const outcome& of);
  void heard(const ordered_message& of);
  void heard(const truncated& of);
  void notice(const std::string& text);  ///< printable

  /// Removes and returns the undelivered texts, for a retry.
  std::vector<std::string> take_failed();

  /// Counts this client's messages that are not ordered yet, or not received back yet.
  [[nodiscard]] std::size_t pending() const;
  [[nodiscard]] std::size_t failed() const { return own_.size() - pending(); }

  /// The last rows at a width: at most `count`, the newest last.
  [[nodiscard]] std::vector<row> last_rows(std::size_t width, std::size_t count) const;

 private:
  struct entry {
    index_t number = 0;  // 0: it is not known, or a notice
    std::uint64_t client = 0;
    std::string text;  // as it was sent; printable for a notice
    look as = look::message;
  };
  struct own_message {
    std::uint64_t which = 0;
    std::string text;
    bool is_decided = false;
    outcome result{};
  };
  void add(entry more);
  static row to_row(const entry& of);
  static row to_row(const own_message& of);

  static constexpr std::size_t most_entries = 10'000;  // older ones are dropped
  std::deque<entry> entries_;
  std::deque<own_message> own_;  // those that are not among entries_
};

}  // namespace lockstep::chat
