#include "prkdb/core/endpoint.hpp"

#include "prkdb/core/document.hpp"
#include "prkdb/core/keys.hpp"
#include "prkdb/core/state.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {

item item::of(std::string_view storage_key, std::string_view stored) {
  auto [collection, key] = split_storage_key(storage_key);
  const entry found = entry::of(stored);
  return {std::move(collection), std::move(key), std::string(found.value), found.version};
}

std::string item::line() const {
  const std::string resume = token.positions.empty() ? "" : fmt::format(R"(,"token":"{}")", token.text());
  return fmt::format(R"({{"collection":"{}","key":{},"version":{}{},"value":{}}})", collection, json(key).dump(),
                     version, resume, value.empty() ? "null" : one_line(value));
}

awaitable<page> endpoint::get(std::string collection, std::string key, const freshness& fresh) {
  check_name("collection", collection);
  check_key(key);
  const scan_request asked{.collection = collection, .from = key, .to = key, .fresh = fresh};
  co_return co_await scan(asked);
}

awaitable<write_token> endpoint::current_token() {
  scan_request asked;
  asked.limit = 0;
  const page none = co_await scan(asked);
  co_return none.token;
}

}  // namespace lockstep::prkdb
