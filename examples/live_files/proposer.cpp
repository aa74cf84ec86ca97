#include "live_files/proposer.hpp"

#include "live_files/protocol.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

awaitable<std::optional<std::vector<verdict>>> proposer::commit(change& made) {
  // An empty change reads the clock. An error is read again, because log time stops while there is no leader.
  if (!last_ || (clock_error() != 0s && on_.now() > last_->at + 10s)) co_await fence(made.author);
  made.clock_error_ns = clock_error().count();
  std::optional<old_proposal> old;
  if (!files_.has_new_records()) old.emplace(made, files_.all(), files_.past().last_index());
  const byte_buffer command = old ? to_command(old->record()) : to_command(made);
  std::optional<std::vector<verdict>> verdicts = co_await commit_and_read_clock(command);
  if (verdicts && old) verdicts = old->verdicts(*verdicts);
  co_return verdicts;
}

awaitable<void> proposer::commit_nothing(node_id author, bool is_new_record) {
  const byte_buffer command = is_new_record ? to_command(change{author, {}}) : to_command(old_change{author, {}});
  for (std::optional<std::vector<verdict>> answer; !answer;) answer = co_await commit_and_read_clock(command);
}

awaitable<std::optional<std::vector<verdict>>> proposer::commit_and_read_clock(const byte_buffer& command) {
  const time_point sent = on_.now();
  const byte_buffer answer = co_await on_.commit(command.view());
  if (answer.empty()) co_return std::nullopt;
  if (on_.now() < sent + 1s) last_ = reading{on_.now(), duration(files_.time_ns())};
  co_return decoded<std::vector<verdict>>(answer.view());
}

duration proposer::clock_error() const {
  if (!last_) return 0s;
  const duration error = last_->log_time + (on_.now() - last_->at) - on_.wall_now().time_since_epoch();
  return std::chrono::abs(error) > 2s ? error : 0s;
}

}  // namespace lockstep::live_files
