// watch: follows the log for the changes of keys that begin with a prefix.
//
// A watch reads the log at its own pace, so a slow client costs the node no memory. At the end of the log it becomes
// idle. The store wakes it when it applies a change of such a key, and the watch skips the records in between.
#pragma once

#include "cityhall/store.hpp"

namespace lockstep::cityhall {

class watch {
 public:
  /// Begins at the current end of the log. `in` and `log` outlive the last call of next().
  watch(store& in, basic_append_log<env>& log, std::string prefix)
      : store_(in), log_(log), prefix_(std::move(prefix)), after_(log.acked()), rewinds_(log.rewinds()) {}

  /// Waits for the next records. They may also change other keys. @throws system_error: as basic_cursor::next().
  awaitable<record_batch> next() {
    for (;;) {
      if (std::exchange(rewinds_, log_.rewinds()) != log_.rewinds()) {
        if (after_.index < log_.base().index) throw system_error(errc::compacted, log_.directory());
        if (log_.position_at(after_.index) != after_) throw system_error(errc::diverged, log_.directory());
        place_ = {};
      }
      place_.next = after_.index + 1;
      record_batch records = log_.read(place_, std::size_t{256} << 10);
      for (const record each : records) after_ = each.position();
      if (!records.empty()) co_return records;
      co_await idle();
    }
  }

 private:
  awaitable<void> idle() {
    place_ = {};  // releases the log's memory or file
    const auto executor = co_await this_coro::executor;
    wait_list changed(executor);
    const idle_watches::registration registered(store_.watches(), prefix_, [this, &changed] {
      if (changed.notify_one() && store_.at().index > after_.index) after_ = store_.at();
    });
    const error_code ec = co_await changed.wait();
    if (ec) throw system_error(ec);
  }

  store& store_;
  basic_append_log<env>& log_;
  const std::string prefix_;
  position after_;
  std::uint64_t rewinds_;  // place_ is valid while the log's rewinds() equals this
  basic_append_log<env>::read_place place_;
};

}  // namespace lockstep::cityhall
