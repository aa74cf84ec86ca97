// Text on a terminal: width in columns, wrapping, and line editing.
//
// All texts are UTF-8, and so must LC_CTYPE be: examples::use_utf8(). A character here is a code point with the marks
// of no width that follow it.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::chat {

/// `text` as one line that is safe on a terminal: a tab becomes a space, and what is not printable `\xNN`.
std::string printable(std::string_view text);

/// How many columns a printable text takes.
std::size_t columns(std::string_view text);

/// Wraps a printable text into one or more lines of at most `width` columns. Breaks at spaces, which it drops, and
/// inside words that are too long.
std::vector<std::string> wrapped(std::string_view text, std::size_t width);

/// The line that is being typed, and the history of earlier lines.
class line_editor {
 public:
  void insert(std::string_view text);  ///< a tab becomes a space; what is not printable is left out
  void erase_before();
  void erase_after();
  void erase_word_before();
  void erase_all_before();
  void erase_all_after();
  void left();
  void right();
  void home() { cursor_ = 0; }
  void end() { cursor_ = text_.size(); }
  void older();  ///< shows an earlier line instead
  void newer();

  [[nodiscard]] const std::string& text() const noexcept { return text_; }
  /// Takes the line, and begins a new one.
  std::string take();

  /// The part around the cursor that fits into `width` columns.
  struct part {
    std::string text;
    std::size_t cursor = 0;  ///< its column, below `width`
  };
  [[nodiscard]] part shown(std::size_t width) const;

 private:
  void show_typed(std::size_t which);

  std::string text_;
  std::size_t cursor_ = 0;  // in bytes, at the start of a character
  std::vector<std::string> typed_;
  std::size_t shown_ = 0;  // an index into typed_; typed_.size() is the new line
  std::string unfinished_;
};

}  // namespace lockstep::chat
