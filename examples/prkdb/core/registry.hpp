// registry: the collections that a node knows. Changes of others are stored all the same, and can be read once their
// collection is registered.
#pragma once

#include "prkdb/core/conflicts.hpp"
#include "prkdb/core/error.hpp"
#include "prkdb/core/keys.hpp"

namespace lockstep::prkdb {

struct collection_type {
  strategy conflicts;
  /// Throws an error for a value that does not fit the type. Empty: each JSON object fits.
  std::function<void(std::string_view key, const json& value)> check = nullptr;
};

class registry {
  using by_name = std::map<std::string, collection_type, std::less<>>;

 public:
  /// The name "*" stands for all collections without a type of their own. @throws error: invalid.
  void add(const std::string& name, collection_type type) {
    if (name != "*") check_name("collection", name);
    if (!types_.emplace(name, std::move(type)).second)
      throw error(fault::invalid, "collection " + name + " is registered twice");
  }

  [[nodiscard]] const collection_type* find(std::string_view name) const {
    auto found = types_.find(name);
    if (found == types_.end()) found = types_.find(std::string_view("*"));
    return found == types_.end() ? nullptr : &found->second;
  }

  /// @throws error: invalid, unknown_collection.
  const collection_type& require(std::string_view name) const {
    check_name("collection", name);
    if (const collection_type* const found = find(name)) return *found;
    std::string known;
    for (const std::string& each : names()) known += (known.empty() ? "" : ", ") + each;
    throw error(fault::unknown_collection, "collection " + std::string(name) +
                                               " is not registered; registered: " + (known.empty() ? "none" : known));
  }

  [[nodiscard]] std::vector<std::string> names() const {
    std::vector<std::string> all;
    for (const auto& [name, type] : types_) {
      if (name != "*") all.push_back(name);
    }
    return all;
  }

  /// With "*".
  [[nodiscard]] const by_name& all() const noexcept { return types_; }

 private:
  by_name types_;
};

}  // namespace lockstep::prkdb
