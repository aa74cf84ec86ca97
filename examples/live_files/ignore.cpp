#include "live_files/ignore.hpp"

#include "live_files/tree.hpp"

#include <algorithm>
#include <span>
#include <stdexcept>

#include <fnmatch.h>

namespace lockstep::live_files {
namespace {

/// Drops empty parts.
std::vector<std::string> split_at(std::string_view text, std::string_view separators) {
  std::vector<std::string> parts;
  for (std::size_t begin = 0, end = 0; begin < text.size(); begin = end + 1) {
    end = std::min(text.find_first_of(separators, begin), text.size());
    if (end != begin) parts.emplace_back(text.substr(begin, end - begin));
  }
  return parts;
}

bool fits(std::span<const std::string> pattern, std::span<const std::string> path) {
  if (pattern.empty() || path.empty()) return pattern.empty() && path.empty();
  if (pattern[0] == "**")
    return pattern.size() == 1 || fits(pattern.subspan(1), path) || fits(pattern, path.subspan(1));
  return ::fnmatch(pattern[0].c_str(), path[0].c_str(), 0) == 0 && fits(pattern.subspan(1), path.subspan(1));
}

}  // namespace

void ignore_rules::add(std::string_view pattern) {
  rule made;
  made.is_exception = pattern.starts_with('!');
  made.only_folders = pattern.ends_with('/');
  const std::string_view path = pattern.substr(made.is_exception ? 1 : 0);
  made.parts = split_at(path, "/");
  const bool is_anchored = path.starts_with('/') || made.parts.size() > 1;
  std::erase(made.parts, ".");
  if (made.parts.empty()) throw std::invalid_argument("the pattern '" + std::string(pattern) + "' names no file");
  if (!is_anchored) made.parts.insert(made.parts.begin(), "**");
  rules_.push_back(std::move(made));
}

void ignore_rules::add_lines(std::string_view text) {
  for (std::string& line : split_at(text, "\r\n")) {
    while ((line.ends_with(' ') && !line.ends_with("\\ ")) || line.ends_with('\t')) line.pop_back();
    if (!line.empty() && line.front() != '#') add(line);
  }
}

bool ignore_rules::matches(const std::string& path, bool is_folder) const {
  if (path.starts_with(own_directory) && is_within(path, own_directory)) return true;
  if (rules_.empty() || !has_rule_for(path, is_folder)) return false;
  const std::string original = original_of(path);
  return original == path || has_rule_for(original, is_folder);
}

bool ignore_rules::has_rule_for(const std::string& path, bool is_folder) const {
  const std::vector<std::string> parts = split_at(path, "/");
  for (std::size_t depth = 1; depth <= parts.size(); ++depth) {
    const auto last = std::find_if(rules_.rbegin(), rules_.rend(), [&](const rule& each) {
      return (!each.only_folders || is_folder || depth < parts.size()) &&
             fits(each.parts, std::span(parts).first(depth));
    });
    if (last != rules_.rend() && !last->is_exception) return true;
  }
  return false;
}

}  // namespace lockstep::live_files
