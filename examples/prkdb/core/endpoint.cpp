#include "prkdb/core/endpoint.hpp"

#include "prkdb/core/document.hpp"
#include "prkdb/core/entry.hpp"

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

void scan_request::keep_to_prefix(const std::string& prefix) {
  if (prefix.empty()) return;
  const bool is_text = storage_key({}, prefix) >= storage_key({}, std::string(1, '\0'));
  const std::string first = is_text ? prefix : prefix + '\0';
  const std::string last = prefix + '\xff';  // no UTF-8 has this byte
  if (from.empty() || storage_key({}, from) < storage_key({}, first)) from = first;
  if (to.empty() || storage_key({}, to) > storage_key({}, last)) to = last;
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

// A page without items says where the next record is.
awaitable<std::vector<std::string>> endpoint::collections(freshness fresh) {
  std::vector<std::string> names;
  for (scan_request asked{.collection = {}, .limit = 0, .fresh = fresh};; asked.fresh.latest = false) {
    const page next = co_await scan(asked);
    if (!next.has_more) co_return names;
    names.push_back(split_storage_key(next.resume).first);
    asked.resume = end_of_collection(names.back());
  }
}

}  // namespace lockstep::prkdb
