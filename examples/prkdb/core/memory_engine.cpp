#include "prkdb/core/engine.hpp"

#include <absl/container/btree_map.h>

#include <map>
#include <vector>

namespace lockstep::prkdb {
namespace {

class memory_view;

struct memory_table {
  absl::btree_map<std::string, std::string> entries;
  std::vector<memory_view*> views;
};

// Keeps the old value of each key that is written before the view has reached it.
class memory_view final : public engine::view {
 public:
  memory_view(std::shared_ptr<memory_table> of, std::string_view from) : table_(std::move(of)), from_(from) {
    table_->views.push_back(this);
  }
  memory_view(const memory_view&) = delete;
  ~memory_view() override { std::erase(table_->views, this); }

  void before_write(const std::string& key, const std::string& old) {
    if (key >= from_) overwritten_.try_emplace(key, old);
    place_.reset();
  }

  bool next(std::string_view& key, std::string_view& value) override {
    if (!place_) place_ = table_->entries.lower_bound(from_);
    auto& live = *place_;
    do {
      const bool has_live = live != table_->entries.end();
      if (!overwritten_.empty() && (!has_live || overwritten_.begin()->first <= live->first)) {
        shown_ = overwritten_.extract(overwritten_.begin());
        key = shown_.key();
        value = shown_.mapped();
      } else if (has_live) {
        key = live->first;
        value = live->second;
      } else {
        return false;
      }
      if (has_live && live->first == key) ++live;
      from_.assign(key) += '\0';
    } while (value.empty());
    return true;
  }

 private:
  const std::shared_ptr<memory_table> table_;
  std::string from_;
  std::optional<decltype(memory_table::entries)::iterator> place_;  // of from_; a write invalidates it
  std::map<std::string, std::string> overwritten_;                  // empty value: the key was missing
  decltype(overwritten_)::node_type shown_;
};

class memory_engine final : public engine {
 public:
  std::string_view get(const std::string& key) override {
    const auto found = table_->entries.find(key);
    return found == table_->entries.end() ? std::string_view() : found->second;
  }

  std::unique_ptr<view> view_from(std::string_view key) override { return std::make_unique<memory_view>(table_, key); }

  void put(std::string key, std::string value) override {
    auto& entries = table_->entries;
    const auto place = entries.try_emplace(entries.end(), std::move(key));  // a snapshot comes in order
    for (memory_view* const each : table_->views) each->before_write(place->first, place->second);
    place->second.swap(value);
    if (place->second.empty()) entries.erase(place);
  }

  void clear() override { table_ = std::make_shared<memory_table>(); }

 private:
  std::shared_ptr<memory_table> table_ = std::make_shared<memory_table>();
};

}  // namespace

std::unique_ptr<engine> open_memory_engine() { return std::make_unique<memory_engine>(); }

}  // namespace lockstep::prkdb
