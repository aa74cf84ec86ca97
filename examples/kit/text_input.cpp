#include "kit/text_input.hpp"

#include <algorithm>
#include <stdexcept>
#include <utility>

#include <fmt/format.h>

#include "kit/utf8.hpp"
#include "kit/value_argument.hpp"
#include "kit/values.hpp"

namespace lockstep::examples {
namespace {

using namespace std::string_view_literals;

constexpr char32_t replacement = 0xfffd;

bool is_ascii_text(char c) { return (c >= 0x20 && c < 0x7f) || (c >= 0x09 && c <= 0x0d); }

/// Detects two ASCII characters in UTF-16 without a byte-order mark. `zero` is the offset of the zero byte in each.
bool is_bare_utf16(std::string_view bytes, std::size_t zero) {
  return bytes.size() >= 4 && bytes[zero] == '\0' && bytes[zero + 2] == '\0' && is_ascii_text(bytes[1 - zero]) &&
         is_ascii_text(bytes[3 - zero]);
}

/// Line ends become LF, and no-break spaces plain ones.
std::string with_plain_space(std::string_view text) {
  constexpr std::string_view no_break = "\u00a0";
  std::string plain;
  plain.reserve(text.size());
  for (std::size_t at = 0; at != text.size(); ++at) {
    if (text[at] == '\r') {
      plain += '\n';
      if (text.substr(at + 1).starts_with('\n')) ++at;
    } else if (text.substr(at).starts_with(no_break)) {
      plain += ' ';
      at += no_break.size() - 1;
    } else {
      plain += text[at];
    }
  }
  return plain;
}

}  // namespace

// --- text_decoder

// @return whether there were enough bytes to detect the encoding.
bool text_decoder::recognize(bool is_end) {
  constexpr std::string_view mark_8 = "\xef\xbb\xbf";
  constexpr std::string_view mark_little = "\xff\xfe";
  constexpr std::string_view mark_big = "\xfe\xff";
  const std::string_view bytes = held_;
  if (bytes.starts_with("\xff\xfe\0\0"sv) || bytes.starts_with("\0\0\xfe\xff"sv)) {
    throw std::invalid_argument("it is UTF-32: save it as UTF-8");
  }
  for (const std::string_view mark : {mark_8, mark_little, mark_big}) {
    if (!is_end && bytes.size() < mark.size() && mark.starts_with(bytes)) return false;
    if (!bytes.starts_with(mark)) continue;
    encoding_ = mark == mark_8 ? encoding::utf8 : mark == mark_little ? encoding::utf16_little : encoding::utf16_big;
    held_.erase(0, mark.size());
    return true;
  }
  encoding_ = is_bare_utf16(bytes, 1)   ? encoding::utf16_little
              : is_bare_utf16(bytes, 0) ? encoding::utf16_big
                                        : encoding::utf8;
  return true;
}

void text_decoder::decode_utf16(std::string& to) {
  const std::size_t low = encoding_ == encoding::utf16_little ? 0 : 1;
  std::size_t at = 0;
  for (; at + 1 < held_.size(); at += 2) {
    const auto byte = [&](std::size_t which) { return static_cast<unsigned char>(held_[at + which]); };
    const auto unit = static_cast<char32_t>(byte(low) | byte(1 - low) << 8U);
    const bool is_second = unit >= 0xdc00 && unit <= 0xdfff;
    const char32_t first = std::exchange(surrogate_, 0);
    if (first != 0 && is_second) {
      append_utf8(to, 0x10000 + ((first - 0xd800) << 10U) + (unit - 0xdc00));
      continue;
    }
    if (first != 0) append_utf8(to, replacement);
    if (unit >= 0xd800 && unit <= 0xdbff) {
      surrogate_ = unit;
    } else {
      append_utf8(to, is_second ? replacement : unit);
    }
  }
  held_.erase(0, at);
}

std::string text_decoder::decode(std::string_view bytes) {
  if (encoding_ == encoding::utf8) return std::string(bytes);
  held_ += bytes;
  if (encoding_ == encoding::unknown && (held_.empty() || !recognize(false))) return {};
  if (encoding_ == encoding::utf8) return std::exchange(held_, {});
  std::string text;
  decode_utf16(text);
  return text;
}

std::string text_decoder::finish() {
  if (encoding_ == encoding::unknown && !held_.empty()) (void)recognize(true);
  if (encoding_ == encoding::utf8) return std::exchange(held_, {});
  std::string text;
  decode_utf16(text);
  if (surrogate_ != 0 || !held_.empty()) append_utf8(text, replacement);
  held_.clear();
  return text;
}

// --- line_splitter

void line_splitter::add(std::string_view bytes) {
  // The text searched so far has no line end, but may end with the CR of one.
  const std::size_t known = unfinished_.size() - (unfinished_.ends_with('\r') ? 1 : 0);
  unfinished_ += decoder_.decode(bytes);
  split(known);
}

void line_splitter::finish() {
  const std::size_t known = unfinished_.size() - (unfinished_.ends_with('\r') ? 1 : 0);
  unfinished_ += decoder_.finish();
  split(known);
  if (unfinished_.ends_with('\r')) unfinished_.pop_back();
  if (!unfinished_.empty()) end_line(std::exchange(unfinished_, {}));
}

std::optional<std::string> line_splitter::take() {
  if (lines_.empty()) return std::nullopt;
  std::optional<std::string> line = std::move(lines_.front());
  lines_.pop_front();
  if (!line) throw line_too_long("a line is longer than " + format_size(static_cast<double>(most_bytes_)));
  return line;
}

std::size_t line_splitter::find_end(std::size_t from) {
  if (end_ == line_end::unknown) {
    const std::size_t first = unfinished_.find_first_of("\r\n", from);
    if (first == std::string::npos || first + 1 == unfinished_.size()) {
      if (first == std::string::npos || unfinished_[first] == '\r') return std::string::npos;  // the next byte decides
    }
    // A progress bar has a CR too, and an LF after it.
    const bool has_lf = unfinished_.find('\n', first) != std::string::npos;
    end_ = has_lf ? line_end::lf : line_end::cr;
  }
  return unfinished_.find_first_of(end_ == line_end::lf ? "\n" : "\r\n", from);
}

void line_splitter::split(std::size_t from) {
  std::size_t begin = 0;
  for (std::size_t end; (end = find_end(from)) != std::string::npos; from = begin) {
    const bool has_cr = end_ == line_end::lf && end > begin && unfinished_[end - 1] == '\r';
    end_line(std::string_view(unfinished_).substr(begin, end - begin - (has_cr ? 1 : 0)));
    begin = end + 1;
  }
  unfinished_.erase(0, begin);
  const std::size_t bytes = unfinished_.size() - (unfinished_.ends_with('\r') ? 1 : 0);
  if (bytes > most_bytes_ && !std::exchange(is_skipping_, true)) lines_.emplace_back();
  if (is_skipping_) unfinished_.erase(0, bytes);
}

void line_splitter::end_line(std::string_view line) {
  if (std::exchange(is_skipping_, false)) return;
  lines_.push_back(line.size() > most_bytes_ ? std::nullopt : std::optional<std::string>(line));
}

// --- whole files

std::string clean_text(std::string_view bytes) {
  text_decoder decoder;
  std::string decoded = decoder.decode(bytes);
  decoded += decoder.finish();
  std::string text = with_plain_space(decoded);
  if (const std::size_t zero = text.find('\0'); zero != std::string::npos) {
    const auto line = 1 + std::count(text.begin(), text.begin() + static_cast<std::ptrdiff_t>(zero), '\n');
    throw std::invalid_argument(fmt::format("line {} has a zero byte: it is no text", line));
  }
  return text;
}

std::string read_text(const std::string& path, std::size_t most) {
  const std::string bytes = read_bytes(path, most);
  try {
    return clean_text(bytes);
  } catch (const std::invalid_argument& error) {
    throw std::invalid_argument(fmt::format("{}: {}", path == "-" ? "standard input" : path, error.what()));
  }
}

}  // namespace lockstep::examples
