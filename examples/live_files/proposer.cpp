#include "live_files/proposer.hpp"

#include "live_files/protocol.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

awaitable<std::vector<verdict>> proposer::commit(change& made) {
  // An empty change reads the clock. An error is read again, because log time stops while there is no leader.
  if (!last_ || (clock_error() != 0s && on_.now() > last_->at + 10s)) {
    const change nothing{made.author, {}};
    (void)co_await commit_and_read_clock(nothing);
  }
  if (const duration error = clock_error(); error != 0s) set_clock_error(made, error);
  co_return co_await commit_and_read_clock(made);
}

awaitable<std::vector<verdict>> proposer::commit_and_read_clock(const change& made) {
  const byte_buffer command = to_command(made);
  const time_point sent = on_.now();
  const byte_buffer answer = co_await on_.commit(command.view());
  if (on_.now() < sent + 1s) last_ = reading{on_.now(), duration(files_.time_ns())};
  co_return decoded<std::vector<verdict>>(answer.view());
}

duration proposer::clock_error() const {
  if (!last_) return 0s;
  const duration error = last_->log_time + (on_.now() - last_->at) - on_.wall_now().time_since_epoch();
  return std::chrono::abs(error) > 2s ? error : 0s;
}

}  // namespace lockstep::live_files
