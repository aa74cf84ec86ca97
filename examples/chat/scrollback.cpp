#include "chat/scrollback.hpp"

#include "chat/text.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include <fmt/format.h>

namespace lockstep::chat {

std::string to_line(const ordered_message& of) {
  return fmt::format("[seq={}] node_{}: {}", of.at.index, of.client, printable(of.text));
}

std::string to_line(const outcome& of) {
  switch (of.is) {
    case outcome::fate::ordered: return of.number == 0 ? "✓" : fmt::format("✓ seq={}", of.number);
    case outcome::fate::not_ordered: return "✗ not delivered, /retry";
    case outcome::fate::refused: return fmt::format("✗ refused ({})", printable(of.why));
    case outcome::fate::truncated: return "✗ not in the order any more, /retry";
    case outcome::fate::unknown: break;
  }
  return "✗ perhaps not delivered, /retry may repeat it";
}

std::string to_line(const truncated& of) {
  return fmt::format("what came after seq={} is not in the order any more", of.keep);
}

scrollback::row scrollback::to_row(const entry& of) {
  if (of.as == look::notice) return {of.text, of.as};
  if (of.as == look::own)
    return {to_line(outcome{outcome::fate::ordered, of.number}) + " " + printable(of.text), of.as};
  return {fmt::format("[seq={}] node_{}: {}", of.number, of.client, printable(of.text)), of.as};
}

scrollback::row scrollback::to_row(const own_message& of) {
  if (!of.is_decided) return {"… " + printable(of.text), look::pending};
  const bool is_ordered = of.result.is == outcome::fate::ordered;
  return {to_line(of.result) + (is_ordered ? " " : ": ") + printable(of.text), is_ordered ? look::own : look::failed};
}

void scrollback::say(std::uint64_t which, std::string_view text) {
  own_message added;
  added.which = which;
  added.text = text;
  own_.push_back(std::move(added));
}

void scrollback::add(entry more) {
  entries_.push_back(std::move(more));
  if (entries_.size() > most_entries) entries_.pop_front();
}

void scrollback::on_outcome(std::uint64_t which, const outcome& of) {
  const auto found = std::find_if(own_.begin(), own_.end(),
                                  [&](const own_message& each) { return !each.is_decided && each.which == which; });
  if (found == own_.end()) return;
  found->is_decided = true;
  found->result = of;
  if (of.is != outcome::fate::ordered) return;
  if (of.number == 0) {
    add({0, 0, std::move(found->text), look::own});
  } else {
    const auto there = std::find_if(entries_.rbegin(), entries_.rend(),
                                    [&](const entry& each) { return each.number != 0 && each.number <= of.number; });
    const bool is_there = there != entries_.rend() && there->number == of.number && there->text == found->text;
    if (!is_there) return;  // heard() brings it to its place
    there->as = look::own;
  }
  own_.erase(found);
}

void scrollback::heard(const ordered_message& of) {
  entry added{of.at.index, of.client, of.text, look::message};
  for (auto each = own_.begin(); each != own_.end(); ++each) {
    const bool is_here = each->result.number == of.at.index;  // of those that were ordered only
    if (!is_here) continue;
    if (each->text == of.text) {
      added.as = look::own;
      own_.erase(each);
      break;
    }
    each->result.is = outcome::fate::truncated;
  }
  add(std::move(added));
}

/// An answer may arrive before the truncation that freed its number. heard() still finds the message then.
void scrollback::heard(const truncated& of) {
  for (own_message& each : own_) {
    if (each.result.number > of.keep) each.result.is = outcome::fate::truncated;
  }
  std::deque<own_message> lost;
  for (entry& each : entries_) {
    if (each.number <= of.keep || each.as != look::own) continue;
    own_message& one = lost.emplace_back();
    one.text = std::move(each.text);
    one.is_decided = true;
    one.result = {outcome::fate::truncated, each.number};
  }
  own_.insert(own_.begin(), std::make_move_iterator(lost.begin()), std::make_move_iterator(lost.end()));
  std::erase_if(entries_, [&](const entry& each) { return each.number > of.keep; });
  notice(to_line(of));
}

void scrollback::notice(const std::string& text) { add({0, 0, text, look::notice}); }

std::vector<std::string> scrollback::take_failed() {
  std::vector<std::string> texts;
  std::erase_if(own_, [&](own_message& each) {
    if (!each.is_decided || each.result.is == outcome::fate::ordered) return false;
    texts.push_back(std::move(each.text));
    return true;
  });
  return texts;
}

std::size_t scrollback::pending() const {
  return static_cast<std::size_t>(std::count_if(own_.begin(), own_.end(), [](const own_message& each) {
    return !each.is_decided || each.result.is == outcome::fate::ordered;
  }));
}

std::vector<scrollback::row> scrollback::last_rows(std::size_t width, std::size_t count) const {
  std::vector<row> rows;  // the newest first
  const auto add_rows = [&](const row& of) {
    std::vector<std::string> lines = wrapped(of.text, width);
    for (auto each = lines.rbegin(); each != lines.rend() && rows.size() != count; ++each) {
      rows.push_back({std::move(*each), of.as});
    }
  };
  for (auto each = own_.rbegin(); each != own_.rend() && rows.size() != count; ++each) add_rows(to_row(*each));
  for (auto each = entries_.rbegin(); each != entries_.rend() && rows.size() != count; ++each) add_rows(to_row(*each));
  std::reverse(rows.begin(), rows.end());
  return rows;
}

}  // namespace lockstep::chat
