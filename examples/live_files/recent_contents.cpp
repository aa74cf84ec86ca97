#include "live_files/recent_contents.hpp"

#include <asio/post.hpp>

namespace lockstep::live_files {

awaitable<void> recent_contents::keep_copies(const change& own, bool syncs) {
  for (const edit& each : own.edits) {
    if (each.way != content_way::inside) continue;
    store_.put(each.is->hash, as_bytes(each.content), store::use::kept);
    kept_bytes_ += store::room_for(each.content.size());
  }
  if (!syncs || kept_bytes_ - synced_bytes_ <= budget_bytes_ || !store_.flush()) co_return;
  const std::uint64_t written = kept_bytes_;
  try {
    co_await store_.sync();
    synced_bytes_ = std::max(synced_bytes_, written);
  } catch (const std::system_error& error) {
    if (is_cancelled(error.code())) throw;  // otherwise the next change tries again
  }
}

/// Twice the budget, because a retried change counts twice, and may have been overtaken.
void recent_contents::remember(index_t session, const content_hash& hash, const std::string& content) {
  of_session& last = remembered_[session];
  last.contents.emplace_back(hash, content);
  last.bytes += store::room_for(content.size());
  while (last.bytes > 2 * budget_bytes_) last.forget_oldest();
}

awaitable<void> recent_contents::store_all() {
  constexpr std::size_t at_once = 256;  // this thread also sends heartbeats
  const auto executor = co_await asio::this_coro::executor;
  std::size_t count = 0;
  for (auto& [session, last] : remembered_) {
    for (std::size_t left = last.contents.size(); left != 0 && !last.contents.empty(); --left) {
      const auto& [hash, content] = last.contents.front();
      store_.put(hash, as_bytes(content), store::use::kept);
      last.forget_oldest();
      if (++count % at_once == 0) co_await asio::post(executor, use_awaitable);
    }
  }
  std::erase_if(remembered_, [](const auto& each) { return each.second.contents.empty(); });
}

void recent_contents::of_session::forget_oldest() {
  bytes -= store::room_for(contents.front().second.size());
  contents.pop_front();
}

}  // namespace lockstep::live_files
