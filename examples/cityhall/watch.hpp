// watch: follows a store's log for the changes of keys that begin with a prefix.
//
// A watch reads the log at its own pace, so a slow client costs the store no memory. At the end of the log it becomes
// idle. The store wakes it when it applies a change of such a key, and the watch skips the records in between.
#pragma once

#include "cityhall/store.hpp"

#include <lockstep/async/wait_list.hpp>

#include <string>
#include <system_error>
#include <utility>

namespace lockstep::cityhall {

/// Thread safety: none; use it on the store's executor.
template <environment Env>
class basic_watch {
 public:
  /// Begins at the current end of the log. @param store  outlives the last call of next().
  basic_watch(basic_store<Env>& store, std::string prefix)
      : store_(store), prefix_(std::move(prefix)), read_(store.log().acked(), store.log().rewinds()) {}

  /// Waits for the next records. They may also change other keys.
  /// @throws system_error: as basic_cursor::next().
  awaitable<record_batch> next() {
    for (;;) {
      if (read_.rewinds != store_.log().rewinds()) follow_rewind();
      record_batch records = store_.log().read(read_.place, std::size_t{256} << 10);
      for (const record each : records) read_.after = each.position();
      if (!records.empty()) co_return records;
      co_await idle();
    }
  }

 private:
  using log_mark = typename basic_store<Env>::log_mark;

  // After a truncation or reset, the watch continues only if its last record is still in the log.
  void follow_rewind() {
    basic_append_log<Env>& log = store_.log();
    if (read_.after.index < log.base().index) throw std::system_error(errc::compacted, log.directory());
    if (log.position_at(read_.after.index) != read_.after) throw std::system_error(errc::diverged, log.directory());
    read_ = log_mark(read_.after, log.rewinds());
  }

  awaitable<void> idle() {
    if (store_.is_closed()) throw std::system_error(errc::closed, store_.directory());
    read_ = log_mark(read_.after, read_.rewinds);  // releases the log's memory or file
    const auto executor = co_await this_coro::executor;
    wait_list changed(executor);
    const idle_watches::registration registered(store_.watches(), prefix_, [this, &changed] {
      if (changed.notify_one()) skip_to(store_.applying());
    });
    const std::error_code ec = co_await changed.wait();
    if (ec) throw std::system_error(ec);
  }

  // The store's mark is of no use while its state lags this watch or has yet to be rebuilt.
  void skip_to(const log_mark& applying) {
    if (applying.rewinds == read_.rewinds && applying.after.index >= read_.after.index) read_ = applying;
  }

  basic_store<Env>& store_;
  const std::string prefix_;
  log_mark read_;
};

}  // namespace lockstep::cityhall
