// Decodes text files as editors save them: with a byte-order mark, as UTF-16, or with CR LF or CR as line ends.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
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

/// Splits a stream of text into lines without their ends: LF, CR LF, or CR alone if the first line ends that way.
class line_splitter {
 public:
  void add(std::string_view bytes);
  /// The last line may lack its end.
  void finish();

  [[nodiscard]] bool empty() const noexcept { return lines_.empty(); }
  std::optional<std::string> take();

 private:
  enum class line_end : std::uint8_t { unknown, lf, cr };

  void split(std::size_t from);
  [[nodiscard]] std::size_t find_end(std::size_t from);

  text_decoder decoder_;
  line_end end_ = line_end::unknown;
  std::string unfinished_;
  std::deque<std::string> lines_;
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
