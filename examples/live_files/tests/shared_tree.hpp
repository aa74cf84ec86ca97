// Items and a tree for the tests of the rules.
#pragma once

#include "live_files/tree.hpp"

#include <string>
#include <vector>

namespace lockstep::live_files::rules_test {

using what = verdict::what;

inline item file(const std::string& text, std::int64_t modified_ns = 1, std::uint32_t mode = 0644) {
  item made;
  made.mode = mode;
  made.modified_ns = modified_ns;
  made.size = text.size();
  made.hash = {std::hash<std::string>()(text), 0};
  return made;
}

inline item directory(std::uint32_t mode = 0755) {
  item made;
  made.kind = item_kind::folder;
  made.mode = mode;
  return made;
}

inline std::vector<std::string> paths_in(const std::vector<difference>& steps) {
  std::vector<std::string> paths;
  for (const difference& each : steps) paths.push_back(each.path);
  return paths;
}

struct shared_tree {
  bool has_old_rules = false;
  tree all{};
  index_t last = 0;
  std::vector<difference> changed{};
  std::vector<std::string> widened{};

  std::vector<verdict> apply(const change& of) {
    changed.clear();
    widened.clear();
    return has_old_rules ? all.apply_old(of, ++last, changed) : all.apply(of, ++last, changed, widened);
  }
  verdict apply(node_id author, edit one) { return apply(change{author, {std::move(one)}}).front(); }
  /// An edit of an item that its author's folder had.
  verdict replace(node_id author, const std::string& path, const item& was, std::optional<item> is) {
    return apply(author, {path, was.version, std::move(is), content_way::inside, "", was});
  }
  verdict put(node_id author, const std::string& path, index_t base, item is) {
    return apply(author, {path, base, std::move(is), content_way::inside, ""});
  }
  verdict remove(node_id author, const std::string& path, index_t base) {
    return apply(author, {path, base, std::nullopt, content_way::known, ""});
  }
  /// @return the item with its version.
  item create(node_id author, const std::string& path, item is) {
    (void)put(author, path, 0, std::move(is));
    return *all.find(path);
  }
  [[nodiscard]] std::vector<std::string> paths() const {
    std::vector<std::string> found;
    for (const auto& [path, each] : all.all()) found.push_back(path);
    return found;
  }
};

}  // namespace lockstep::live_files::rules_test
