// Decodes text files as editors save them: with a byte-order mark, as UTF-16, or with CR LF or CR as line ends.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>

namespace lockstep::examples {

/// Converts a stream of bytes to UTF-8: drops a byte-order mark and decodes UTF-16. All other bytes pass unchanged,
/// valid UTF-8 or not.
class text_decoder {
 public:
  /// @throws std::invalid_argument: they are UTF-32.
  std::string decode(std::string_view bytes);
  /// Returns the remaining bytes, which were too few to detect an encoding.
  std::string finish();

 private:
  enum class encoding : std::uint8_t { unknown, utf8, utf16_little, utf16_big };

  bool recognize(bool is_end);
  void decode_utf16(std::string& to);

  encoding encoding_ = encoding::unknown;
  std::string held_;        // not decoded yet
  char32_t surrogate_ = 0;  // the first half of a pair
};

/// See line_splitter::take().
struct line_too_long : std::invalid_argument {
  using std::invalid_argument::invalid_argument;
};

/// Splits a stream of text into lines without their ends: LF, CR LF, or CR alone if the first line ends that way.
class line_splitter {
 public:
  /// Holds the largest key and value of any program, with each byte escaped.
  static constexpr std::size_t usual_limit = std::size_t{32} << 20;

  line_splitter() = default;
  /// @param most_bytes  of a line, without its end.
  explicit line_splitter(std::size_t most_bytes) : most_bytes_(most_bytes) {}

  void add(std::string_view bytes);
  /// The last line may lack its end.
  void finish();

  [[nodiscard]] bool empty() const noexcept { return lines_.empty(); }
  /// @throws line_too_long in place of a line, as soon as that has passed the limit. Its rest is skipped, and the next
  ///   call returns the line after it.
  std::optional<std::string> take();

 private:
  enum class line_end : std::uint8_t { unknown, lf, cr };

  void split(std::size_t from);
  void end_line(std::string_view line);
  [[nodiscard]] std::size_t find_end(std::size_t from);

  std::size_t most_bytes_ = usual_limit;
  text_decoder decoder_;
  line_end end_ = line_end::unknown;
  std::string unfinished_;
  bool is_skipping_ = false;                      // the rest of a line that is too long
  std::deque<std::optional<std::string>> lines_;  // nothing: that line is too long
};

/// Converts a whole file to UTF-8 with LF line ends, and no-break spaces to plain ones. Keeps invalid UTF-8, such as a
/// comment in an old code page; check values with is_utf8().
/// @throws std::invalid_argument naming the cause: UTF-32, or a zero byte and its line.
std::string clean_text(std::string_view bytes);

/// clean_text() of a file; `-` is standard input.
/// @throws std::invalid_argument naming the file and the cause: also when it cannot be read, or has more than `most`
///   bytes.
std::string read_text(const std::string& path, std::size_t most = std::size_t{1} << 20);

}  // namespace lockstep::examples
