#include "prkdb/core/partitions.hpp"

#include "prkdb/core/keys.hpp"

#include <lockstep/async/task_group.hpp>

#include <map>

namespace lockstep::prkdb {
namespace {

class partition_router final : public endpoint {
 public:
  explicit partition_router(std::vector<std::shared_ptr<endpoint>> parts) : parts_(std::move(parts)) {}

  awaitable<write_token> write(const write_batch& batch) override {
    const std::uint32_t owner = batch.empty() ? 0 : owner_of(batch.front().key);
    for (const write_op& each : batch) {
      if (owner_of(each.key) != owner)
        throw error(fault::wrong_partition, "the keys of a batch must be in one partition");
    }
    co_return co_await parts_[owner]->write(batch);
  }

  awaitable<page> scan(const scan_request& asked) override {
    if (!asked.from.empty() && asked.from == asked.to) co_return co_await parts_[owner_of(asked.from)]->scan(asked);
    page all;
    std::map<std::string, item> sorted;
    for (std::uint32_t i = 0; i < parts_.size(); ++i) {
      page part = co_await parts_[i]->scan(asked);
      note(part, i, all);
      if (part.has_more && (all.resume.empty() || part.resume < all.resume)) all.resume = part.resume;
      for (item& each : part.items) std::swap(sorted[storage_key(each.collection, each.key)], each);
    }
    for (auto& [key, each] : sorted) {
      if (all.has_more && key >= all.resume) break;  // a partition has not sent that far
      if (all.items.size() == asked.limit) {
        all.has_more = true;
        all.resume = key;
        break;
      }
      all.items.push_back(std::move(each));
    }
    co_return all;
  }

  awaitable<page> changes(const changes_request& asked) override {
    if (parts_.size() == 1) co_return co_await only_changes(asked);
    if (asked.wait > duration(0)) {
      task_group waiting(co_await this_coro::executor);
      for (const auto& each : parts_) waiting.spawn(wait_for_change(*each, asked, waiting));
      co_await waiting.join_passing_cancellation();
    }
    changes_request at_once = asked;
    at_once.wait = duration(0);
    page all;
    all.token = asked.since;
    for (std::uint32_t i = 0; i < parts_.size(); ++i) {
      page part = co_await parts_[i]->changes(at_once);
      for (item& each : part.items) {
        each.token.include(all.token);
        all.items.push_back(std::move(each));
      }
      note(part, i, all);
    }
    co_return all;
  }

 private:
  [[nodiscard]] std::uint32_t owner_of(std::string_view key) const { return partition_of(key, parts_.size()); }

  awaitable<page> only_changes(const changes_request& asked) {
    page got = co_await parts_[0]->changes(asked);
    check_place(got, 0);
    co_return got;
  }

  static awaitable<void> wait_for_change(endpoint& at, const changes_request& asked, task_group& others) {
    changes_request first = asked;
    first.limit = 1;
    (void)co_await at.changes(first);
    others.cancel();
  }

  void check_place(const page& part, std::uint32_t index) const {
    const partition expected{index, static_cast<std::uint32_t>(parts_.size())};
    if (part.of == expected) return;
    throw error(fault::wrong_partition, "the node given for partition " + expected.text() + " holds " + part.of.text() +
                                            "; name all partitions, in order");
  }

  void note(const page& part, std::uint32_t index, page& all) const {
    check_place(part, index);
    all.token.include(part.token);
    all.has_more = all.has_more || part.has_more;
    all.staleness = std::max(all.staleness, part.staleness);
  }

  const std::vector<std::shared_ptr<endpoint>> parts_;
};

}  // namespace

std::shared_ptr<endpoint> partitions(std::vector<std::shared_ptr<endpoint>> parts) {
  if (parts.empty()) throw error(fault::invalid, "partitions: none was given");
  return std::make_shared<partition_router>(std::move(parts));
}

}  // namespace lockstep::prkdb
