// ignore_rules: which paths a node neither sends nor puts into its folder, in the pattern language of .gitignore.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace lockstep::live_files {

/// In a folder that is a mount of its own, a node keeps its store here. Every node ignores this path.
inline constexpr const char* own_directory = ".live_node";

class ignore_rules {
 public:
  /// Adds a pattern, which overrides earlier ones. @throws invalid_argument if it contains no name.
  void add(std::string_view pattern);
  /// Adds the patterns of a file, skipping comments and empty lines. @throws invalid_argument.
  void add_lines(std::string_view text);

  /// Whether the path, or a folder above it, is ignored. A conflict copy is ignored only if its original is.
  [[nodiscard]] bool matches(const std::string& path, bool is_folder) const;

 private:
  [[nodiscard]] bool has_rule_for(const std::string& path, bool is_folder) const;

  struct rule {
    std::vector<std::string> parts;
    bool is_exception = false;
    bool only_folders = false;
  };
  std::vector<rule> rules_;
};

}  // namespace lockstep::live_files
