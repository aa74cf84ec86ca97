#include "prkdb/program/bench.hpp"

#include "prkdb/program/commands.hpp"

#include <utility>

namespace lockstep::prkdb {
namespace {

examples::exit_error as_exit_error(const error& why) { return {exit_code_of(why.kind()), why.what()}; }

class bench_client final : public load::client {
 public:
  bench_client(endpoint& database, const bench_target& target) : database_(database), batch_(1) {
    batch_[0].collection = target.collection;
    lookup_.collection = target.collection;
    lookup_.fresh = target.fresh;
  }

  awaitable<void> put(std::string_view key, std::string_view value) override {
    std::optional<std::string>& record = batch_[0].value;
    if (!record) record.emplace();
    record->assign(R"({"v":")").append(value.substr(empty_bench_record.size())).append(R"("})");
    return write(key);
  }

  awaitable<bool> get(std::string_view key) override {
    lookup_.from = key;
    lookup_.to = key;
    try {
      const page found = co_await database_.scan(lookup_);
      co_return !found.items.empty();
    } catch (const error& why) {
      throw as_exit_error(why);
    }
  }

  awaitable<void> remove(std::string_view key) override {
    batch_[0].value.reset();
    return write(key);
  }

 private:
  awaitable<void> write(std::string_view key) {
    batch_[0].key = key;
    try {
      (void)co_await database_.write(batch_);
    } catch (const error& why) {
      throw as_exit_error(why);
    }
  }

  endpoint& database_;
  write_batch batch_;
  scan_request lookup_;
};

class bench_connection final : public load::connection {
 public:
  bench_connection(std::shared_ptr<endpoint> database, const bench_target& target)
      : database_(std::move(database)), target_(target) {}

  /// A read of no records connects, and shows whether the collection is registered.
  awaitable<std::string> open() override {
    scan_request nothing;
    nothing.collection = target_.collection;
    nothing.limit = 0;
    (void)co_await database_->scan(nothing);
    co_return target_.name;
  }

  std::unique_ptr<load::client> make_client() override { return std::make_unique<bench_client>(*database_, target_); }

 private:
  const std::shared_ptr<endpoint> database_;
  const bench_target& target_;
};

}  // namespace

std::unique_ptr<load::connection> bench_connection_to(std::shared_ptr<endpoint> database, const bench_target& target) {
  return std::make_unique<bench_connection>(std::move(database), target);
}

}  // namespace lockstep::prkdb
