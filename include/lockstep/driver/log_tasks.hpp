// Two tasks for a driver whose core works on a log, as those of the sequencer and of Raft do.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/driver/driver.hpp"

namespace lockstep::detail {

/// Gives the core the input `persisted` whenever the log's durable end has moved. It watches that end instead of
/// counting appends, because a truncation or a compaction also makes records durable.
template <class Driver, class Log, class Input>
awaitable<void> report_durable_records(Driver& to, Log& log, Input persisted) {
  position reported = log.acked();
  while (!to.stopped()) {
    if (to.busy() || (log.acked() == reported && log.last() == reported)) {
      (void)co_await to.stepped().wait();  // woken after each step, which may have appended
    } else if (log.acked() != reported) {
      reported = log.acked();
      to.step(persisted);
    } else {
      co_await log.durable(log.last().index);
    }
  }
}

/// Stops the driver when the log fails. That can happen without a write, for example if its directory is removed.
template <class Driver, class Log>
awaitable<void> stop_on_log_failure(Driver& to, Log& log) {
  (void)co_await log.failed();
  if (!to.stopped() && log.failure()) throw std::system_error(errc::log_failed, log.failure_text());
}

}  // namespace lockstep::detail
