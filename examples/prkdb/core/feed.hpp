// feed: reads an endpoint's changes page by page, each once and in order.
#pragma once

#include "prkdb/core/endpoint.hpp"

namespace lockstep::prkdb {

class feed {
 public:
  /// @param from  outlives this.
  feed(endpoint& from, changes_request asked) : from_(&from), asked_(std::move(asked)) {}

  /// The next page, which is empty when the request's wait is over. After an error it may be called again.
  /// @throws error: gone and other_history until resync(); and what the endpoint throws.
  awaitable<page> next() {
    if (!copying_) {
      page got = co_await from_->changes(asked_);
      asked_.since = got.token;
      co_return got;
    }
    page got = co_await from_->scan(*copying_);
    if (copying_->resume.empty()) asked_.since = got.token;
    copying_->fresh.after = got.token;  // another node may answer next
    copying_->resume = got.resume;
    if (!got.has_more) copying_.reset();
    co_return got;
  }

  /// The next pages have all stored records, without tokens. Then come the changes since the first of these pages.
  void resync(const freshness& fresh = {}) {
    copying_ = scan_request{.collection = asked_.collection, .fresh = fresh, .with_history = asked_.with_history};
  }

  [[nodiscard]] bool is_copying() const noexcept { return copying_.has_value(); }
  /// Where to resume, unless is_copying().
  [[nodiscard]] const write_token& token() const noexcept { return asked_.since; }

 private:
  endpoint* from_;
  changes_request asked_;
  std::optional<scan_request> copying_;
};

/// Whether only feed::resync() helps.
inline bool needs_resync(const error& why) { return why.kind() == fault::gone || why.kind() == fault::other_history; }

}  // namespace lockstep::prkdb
