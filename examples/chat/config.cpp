#include "chat/config.hpp"

#include "kit/data_directory.hpp"
#include "kit/logging.hpp"
#include "kit/text_input.hpp"

#include <fmt/format.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <functional>
#include <set>
#include <sstream>
#include <stdexcept>
#include <utility>
#include <vector>

namespace lockstep::chat {
namespace {

class reader {
 public:
  reader(std::string name, own_seed self) : name_(std::move(name)), self_(self) {}

  config read(const YAML::Node& from) {
    if (!from.IsMap()) fail(from.Mark(), "expected lines of `key: value`");
    std::set<std::string> seen;
    for (const auto& each : from) {
      const YAML::Node& written = each.first;
      const std::string name = written.Scalar();
      const auto known = std::find_if(keys_.begin(), keys_.end(), [&name](const key& one) { return one.name == name; });
      if (known == keys_.end()) fail(written.Mark(), fmt::format("unknown key '{}'; there are {}", name, all_keys()));
      if (!seen.insert(name).second) fail(written.Mark(), fmt::format("'{}' is given twice", name));
      known->read(each.second);
    }
    for (const auto& each : keys_) {
      if (each.required && !seen.contains(each.name)) {
        fail(from.Mark(), fmt::format("the key '{}' is missing", each.name));
      }
    }
    check(from.Mark());
    return std::move(made_);
  }

 private:
  struct key {
    std::string name;
    bool required;
    std::function<void(const YAML::Node&)> read;
  };

  [[noreturn]] void fail(const YAML::Mark& at, const std::string& why) const {
    throw std::invalid_argument(fmt::format("{}:{}: {}", name_, std::max(at.line, 0) + 1, why));
  }

  [[nodiscard]] std::string all_keys() const {
    std::string all;
    for (const key& each : keys_) all += (all.empty() ? "" : ", ") + each.name;
    return all;
  }

  /// Reads a decimal number. YAML 1.1 would read leading zeros as octal.
  template <class T>
  T number(const YAML::Node& from, T least, T most) const {
    const std::string text = text_of(from);
    std::string_view digits = text;
    if (digits.starts_with('+')) digits.remove_prefix(1);
    const bool is_hex = digits.starts_with("0x");
    if (is_hex) digits.remove_prefix(2);
    T value{};
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value, is_hex ? 16 : 10);
    const bool is_number = error == std::errc() && end == digits.data() + digits.size();
    if (!from.IsScalar() || !is_number || value < least || value > most) {
      const char* const hint = text.find('#') == std::string::npos ? "" : "; a comment needs a space before its #";
      fail(from.Mark(), fmt::format("'{}': expected a number from {} to {}{}", text, least, most, hint));
    }
    return value;
  }

  std::string path(const YAML::Node& from) const {
    try {
      return examples::parse_path(text(from));
    } catch (const std::invalid_argument& error) {
      fail(from.Mark(), error.what());
    }
  }

  [[nodiscard]] static std::string text_of(const YAML::Node& from) { return from.IsScalar() ? from.Scalar() : "..."; }

  std::string text(const YAML::Node& from) const {
    if (!from.IsScalar() || from.Scalar().empty()) fail(from.Mark(), "expected a text");
    return from.Scalar();
  }

  std::chrono::milliseconds time(const YAML::Node& from) const {
    return std::chrono::milliseconds(number<std::uint32_t>(from, 10, 3'600'000));
  }

  void read_seeds(const YAML::Node& from) {
    if (!from.IsMap()) fail(from.Mark(), "expected a line of `node_id: host:port` for each node, this one too");
    for (const auto& each : from) {
      const YAML::Node& where = each.second;
      const auto id = number<std::uint64_t>(each.first, 1, UINT64_MAX);
      const std::optional<address> found = address::parse(text(where));
      if (!found || found->port == 0) fail(where.Mark(), fmt::format("'{}': expected host:port", text(where)));
      for (const auto& [other, there] : made_.seed_nodes) {
        if (there == *found) fail(where.Mark(), fmt::format("{} is node {}'s already", text(where), other));
      }
      if (!made_.seed_nodes.emplace(id, *found).second)
        fail(each.first.Mark(), fmt::format("node {} is given twice", id));
    }
  }

  void read_level(const YAML::Node& from) {
    std::string level = text(from);
    std::transform(level.begin(), level.end(), level.begin(), [](unsigned char c) { return std::tolower(c); });
    if (level == "warning") level = "warn";
    if (level == "critical") {
      made_.log_level = spdlog::level::critical;
      return;
    }
    try {
      made_.log_level = examples::parse_log_level(level);
    } catch (const std::invalid_argument& error) {
      fail(from.Mark(), error.what());
    }
  }

  void check(const YAML::Mark& at) const {
    if (self_ == own_seed::required && !made_.seed_nodes.contains(made_.id)) {
      fail(at, fmt::format("seed_nodes must name all nodes, and node {} is missing", made_.id));
    }
    if (made_.leader_timeout < 2 * made_.heartbeat_interval) {
      fail(at, "leader_timeout_ms must be at least twice heartbeat_interval_ms");
    }
  }

  const std::string name_;
  const own_seed self_;
  config made_;
  const std::vector<key> keys_{
      {"node_id", true, [this](const auto& from) { made_.id = number<std::uint64_t>(from, 1, UINT64_MAX); }},
      {"host", true, [this](const auto& from) { made_.host = text(from); }},
      {"port", true, [this](const auto& from) { made_.port = number<std::uint16_t>(from, 1, UINT16_MAX); }},
      {"seed_nodes", true, [this](const auto& from) { read_seeds(from); }},
      {"heartbeat_interval_ms", false, [this](const auto& from) { made_.heartbeat_interval = time(from); }},
      {"leader_timeout_ms", false, [this](const auto& from) { made_.leader_timeout = time(from); }},
      {"log_dir", false, [this](const auto& from) { made_.log_dir = path(from); }},
      {"log_level", false, [this](const auto& from) { read_level(from); }},
  };
};

/// Explains how to correct a line that YAML rejects. Returns an empty string if it finds no known mistake.
std::string explain_line(const std::string& line) {
  const std::size_t first = line.find_first_not_of(" \t");
  if (first == std::string::npos) return "";
  if (line.find('\t') < first) return "a tab indents the line: YAML requires spaces";
  if (line.find("\u00a0") != std::string::npos) return "there is a no-break space, which YAML takes for a letter";
  if (line.starts_with("```")) return "this is a mark of Markdown, and not of YAML";
  const std::size_t colon = line.find(':');
  const bool is_key =
      colon != std::string::npos && colon != first &&
      std::all_of(line.begin() + static_cast<std::ptrdiff_t>(first), line.begin() + static_cast<std::ptrdiff_t>(colon),
                  [](unsigned char c) { return std::isalnum(c) || c == '_'; });
  if (is_key && colon + 1 < line.size() && line[colon + 1] != ' ') {
    return fmt::format("a space is missing after '{}'", line.substr(first, colon + 1 - first));
  }
  return "";
}

/// @return the line and the mistake that made parsing fail, or an empty string.
std::string explain(const std::string& yaml) {
  std::istringstream lines(yaml);
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    if (const std::string why = explain_line(line); !why.empty()) return fmt::format("{}: {}", number, why);
  }
  return "";
}

}  // namespace

config parse_config(const std::string& yaml, const std::string& name, own_seed self) {
  std::string text = yaml;
  if (text.find('\n') == std::string::npos) std::replace(text.begin(), text.end(), '\r', '\n');  // classic Mac OS
  try {
    const std::vector<YAML::Node> documents = YAML::LoadAll(text);
    if (documents.size() > 1) {
      throw std::invalid_argument(fmt::format(
          "{}: has {} documents, with --- between them: each node has a file of its own", name, documents.size()));
    }
    if (documents.empty())
      throw std::invalid_argument(fmt::format("{}:1: expected lines of `key: value`, and the file is empty", name));
    if (!documents.front().IsMap()) {
      if (const std::string why = explain(text); !why.empty()) throw std::invalid_argument(name + ":" + why);
    }
    return reader(name, self).read(documents.front());
  } catch (const YAML::Exception& error) {
    if (const std::string why = explain(text); !why.empty()) throw std::invalid_argument(name + ":" + why);
    throw std::invalid_argument(fmt::format("{}:{}: {}", name, std::max(error.mark.line, 0) + 1, error.msg));
  }
}

config load_config(const std::string& path, own_seed self) {
  return parse_config(examples::read_text(path), path, self);
}

}  // namespace lockstep::chat
