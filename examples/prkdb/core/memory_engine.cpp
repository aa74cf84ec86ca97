#include "prkdb/core/engine.hpp"
#include "prkdb/core/entry.hpp"

#include <absl/container/btree_map.h>

#include <array>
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

// Two views that have no key in common, as one.
class joined_view final : public engine::view {
 public:
  joined_view(const std::shared_ptr<memory_table>& one, const std::shared_ptr<memory_table>& other,
              std::string_view from)
      : sides_{{{memory_view(one, from)}, {memory_view(other, from)}}} {}

  bool next(std::string_view& key, std::string_view& value) override {
    side* first = nullptr;
    for (side& each : sides_) {
      if (!each.has_entry && each.rest.next(key, value)) {
        each.key = key;
        each.value = value;
        each.has_entry = true;
      }
      if (each.has_entry && (first == nullptr || each.key < first->key)) first = &each;
    }
    if (first == nullptr) return false;
    key = first->key;
    value = first->value;
    first->has_entry = false;
    return true;
  }

 private:
  struct side {
    memory_view rest;
    bool has_entry = false;
    std::string key{};  // copies, since writes come between the calls
    std::string value{};
  };
  std::array<side, 2> sides_;
};

class memory_range final : public engine::view {
 public:
  memory_range(const memory_table& of, const std::string& first, const std::string& end)
      : place_(of.entries.lower_bound(first)), end_(of.entries.lower_bound(std::max(first, end))) {}

  bool next(std::string_view& key, std::string_view& value) override {
    if (place_ == end_) return false;
    key = place_->first;
    value = place_++->second;
    return true;
  }

 private:
  decltype(memory_table::entries)::const_iterator place_, end_;
};

void put_into(memory_table& table, std::string key, std::string value) {
  const auto place = table.entries.try_emplace(table.entries.end(), std::move(key));  // a snapshot comes in order
  for (memory_view* const each : table.views) each->before_write(place->first, place->second);
  place->second.swap(value);
  if (place->second.empty()) table.entries.erase(place);
}

class memory_engine final : public engine {
 public:
  std::string_view get(const std::string& key) override {
    for (const memory_table* const each : {values_.get(), tombstones_.get()}) {
      if (const auto found = each->entries.find(key); found != each->entries.end()) return found->second;
    }
    return {};
  }

  std::unique_ptr<view> view_from(std::string_view key) override {
    if (tombstones_->entries.empty()) return std::make_unique<memory_view>(values_, key);
    return std::make_unique<joined_view>(values_, tombstones_, key);
  }

  std::unique_ptr<view> values_between(std::string first, std::string end) override {
    return std::make_unique<memory_range>(*values_, first, end);
  }

  void put(std::string key, std::string value) override {
    const bool is_removal = is_tombstone(key, value);
    memory_table& other = is_removal ? *values_ : *tombstones_;
    if (other.entries.contains(key)) put_into(other, key, {});
    put_into(is_removal ? *tombstones_ : *values_, std::move(key), std::move(value));
  }

  void clear() override {
    values_ = std::make_shared<memory_table>();
    tombstones_ = std::make_shared<memory_table>();
  }

 private:
  std::shared_ptr<memory_table> values_ = std::make_shared<memory_table>();
  std::shared_ptr<memory_table> tombstones_ = std::make_shared<memory_table>();
};

}  // namespace

std::unique_ptr<engine> open_memory_engine() { return std::make_unique<memory_engine>(); }

}  // namespace lockstep::prkdb
