#include "chat/text.hpp"

#include "kit/output.hpp"

#include <algorithm>
#include <utility>

#include <wchar.h>

namespace lockstep::chat {
namespace {

bool continues(char byte) { return (static_cast<unsigned char>(byte) & 0xc0U) == 0x80; }

/// Returns the end of the valid code point at `at`.
std::size_t point_end(std::string_view text, std::size_t at) {
  do ++at;
  while (at < text.size() && continues(text[at]));
  return at;
}

std::size_t width_of_point(std::string_view point) {
  constexpr unsigned lead_bits[] = {0, 0x7f, 0x1f, 0x0f, 0x07};
  unsigned value = static_cast<unsigned char>(point.front()) & lead_bits[std::min<std::size_t>(point.size(), 4)];
  for (const char byte : point.substr(1)) value = value << 6 | (static_cast<unsigned char>(byte) & 0x3fU);
  const int width = ::wcwidth(static_cast<wchar_t>(value));
  return width < 0 ? 1 : static_cast<std::size_t>(width);
}

struct character {
  std::size_t end = 0;
  std::size_t width = 0;
};

character character_at(std::string_view text, std::size_t at) {
  character found;
  found.end = point_end(text, at);
  found.width = width_of_point(text.substr(at, found.end - at));
  while (found.end < text.size()) {
    const std::size_t next = point_end(text, found.end);
    if (width_of_point(text.substr(found.end, next - found.end)) != 0) break;
    found.end = next;
  }
  return found;
}

std::size_t character_before(std::string_view text, std::size_t at) {
  while (at != 0) {
    const std::size_t end = at;
    do --at;
    while (at != 0 && continues(text[at]));
    if (width_of_point(text.substr(at, end - at)) != 0) break;
  }
  return at;
}

}  // namespace

std::string printable(std::string_view text) {
  // escape() doubles backslashes to be reversible, but users want to read the text as it was written. Joiners are part
  // of words and of emoji.
  constexpr std::pair<std::string_view, std::string_view> kept[] = {
      {"\\", "\\"}, {"\t", " "}, {"\u200c", "\u200c"}, {"\u200d", "\u200d"}};
  std::string shown;
  std::size_t begin = 0;
  for (std::size_t at = 0; at < text.size();) {
    const auto found = std::find_if(std::begin(kept), std::end(kept),
                                    [&](const auto& each) { return text.substr(at).starts_with(each.first); });
    if (found == std::end(kept)) {
      ++at;
      continue;
    }
    shown += examples::escape(text.substr(begin, at - begin));
    shown += found->second;
    begin = at += found->first.size();
  }
  return shown + examples::escape(text.substr(begin));
}

std::size_t columns(std::string_view text) {
  std::size_t sum = 0;
  for (std::size_t at = 0; at != text.size();) {
    const character next = character_at(text, at);
    sum += next.width;
    at = next.end;
  }
  return sum;
}

std::vector<std::string> wrapped(std::string_view text, std::size_t width) {
  std::vector<std::string> lines;
  std::size_t begin = 0;
  std::size_t taken = 0;
  std::size_t space = std::string_view::npos;  // the last one in this line
  for (std::size_t at = 0; at != text.size();) {
    const character next = character_at(text, at);
    if (taken + next.width > width && at != begin) {
      const bool at_space = text[at] == ' ';
      const std::size_t end = at_space || space == std::string_view::npos ? at : space;
      lines.emplace_back(text.substr(begin, end - begin));
      begin = at_space || end == space ? end + 1 : end;
      at = begin;
      taken = 0;
      space = std::string_view::npos;
      continue;
    }
    if (text[at] == ' ') space = at;
    taken += next.width;
    at = next.end;
  }
  if (begin != text.size() || lines.empty()) lines.emplace_back(text.substr(begin));
  return lines;
}

// --- line_editor

void line_editor::insert(std::string_view text) {
  std::string kept;
  for (std::size_t at = 0; at != text.size();) {
    const std::size_t end = point_end(text, at);
    const std::string_view point = text.substr(at, end - at);
    if (point == "\t")
      kept += ' ';
    else if (printable(point) == point)
      kept += point;
    at = end;
  }
  text_.insert(cursor_, kept);
  cursor_ += kept.size();
}

void line_editor::left() { cursor_ = character_before(text_, cursor_); }

void line_editor::right() {
  if (cursor_ != text_.size()) cursor_ = character_at(text_, cursor_).end;
}

void line_editor::erase_before() {
  const std::size_t end = cursor_;
  left();
  text_.erase(cursor_, end - cursor_);
}

void line_editor::erase_after() {
  if (cursor_ != text_.size()) text_.erase(cursor_, character_at(text_, cursor_).end - cursor_);
}

void line_editor::erase_word_before() {
  std::size_t begin = cursor_;
  while (begin != 0 && text_[begin - 1] == ' ') --begin;
  while (begin != 0 && text_[begin - 1] != ' ') --begin;
  text_.erase(begin, cursor_ - begin);
  cursor_ = begin;
}

void line_editor::erase_all_before() {
  text_.erase(0, cursor_);
  cursor_ = 0;
}

void line_editor::erase_all_after() { text_.erase(cursor_); }

void line_editor::older() {
  if (shown_ != 0) show_typed(shown_ - 1);
}

void line_editor::newer() {
  if (shown_ != typed_.size()) show_typed(shown_ + 1);
}

void line_editor::show_typed(std::size_t which) {
  if (shown_ == typed_.size()) unfinished_ = text_;
  shown_ = which;
  text_ = which == typed_.size() ? unfinished_ : typed_[which];
  end();
}

std::string line_editor::take() {
  if (!text_.empty() && (typed_.empty() || typed_.back() != text_)) typed_.push_back(text_);
  shown_ = typed_.size();
  cursor_ = 0;
  return std::exchange(text_, {});
}

line_editor::part line_editor::shown(std::size_t width) const {
  // Starts as far left as possible while the cursor's column stays visible.
  std::size_t begin = 0;
  std::size_t before = columns(std::string_view(text_).substr(0, cursor_));
  while (begin != cursor_ && before >= width) {
    const character first = character_at(text_, begin);
    begin = first.end;
    before -= first.width;
  }
  std::size_t end = begin;
  for (std::size_t taken = 0; end != text_.size();) {
    const character next = character_at(text_, end);
    taken += next.width;
    if (taken > width) break;
    end = next.end;
  }
  return {text_.substr(begin, end - begin), before};
}

}  // namespace lockstep::chat
