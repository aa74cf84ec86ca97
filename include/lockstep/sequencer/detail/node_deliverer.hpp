// deliverer: reads ordered messages from the log and gives each to the program once.
#pragma once

#include "lockstep/flow/time_slice.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/sequencer/detail/node_state.hpp"
#include "lockstep/sequencer/detail/node_submissions.hpp"
#include "lockstep/sequencer/program.hpp"

#include <algorithm>
#include <vector>

namespace lockstep::sequencer::detail {

template <environment Env>
class deliverer {
 public:
  /// @param state  may be null.
  deliverer(basic_append_log<Env>& log, program& to, kept_state<Env>* state) : log_(log), program_(to), state_(state) {}

  /// The last message that the program has. After a restart it may be ahead of the core.
  [[nodiscard]] const position& last() const noexcept { return last_; }
  void start_after(const position& kept) {
    last_ = kept;
    place_ = {};
  }

  /// Gives the program the messages up to `end`. It is in node_ordering.hpp.
  /// @return true, perhaps before `end`, once the calls have together used up a time slice, or the state is held.
  /// The caller must yield.
  [[nodiscard]] bool deliver_up_to(index_t end, const time_slice<Env>& slice, submissions<Env>& waiting);
  /// Notifies the program that the log is about to drop the messages after `keep`.
  void announce_truncation(index_t keep);
  /// Notes that these records have arrived early.
  void note_held_back(const record_batch& records);

 private:
  struct held_range {
    index_t first = 0;
    index_t last = 0;
  };

  [[nodiscard]] bool deliver_batches(index_t end, const time_slice<Env>& slice, submissions<Env>& waiting);
  [[nodiscard]] bool was_held_back(index_t index);

  basic_append_log<Env>& log_;
  program& program_;
  kept_state<Env>* const state_;
  position last_;
  duration worked_{};  // since the last yield
  typename basic_append_log<Env>::read_place place_;
  std::vector<held_range> held_back_;
};

template <environment Env>
void deliverer<Env>::announce_truncation(index_t keep) {
  if (log_.last().index > keep) program_.truncating(keep + 1, log_.last().index);
  if (last_.index <= keep) return;
  last_ = *log_.position_at(keep);
  program_.taken_back(keep);
}

template <environment Env>
void deliverer<Env>::note_held_back(const record_batch& records) {
  constexpr std::size_t max_ranges = 1000;
  if (held_back_.size() < max_ranges) held_back_.push_back({records.first(), records.last()});
  program_.held_back(records.first(), records.last(), log_.last().index + 1);
}

template <environment Env>
bool deliverer<Env>::was_held_back(index_t index) {
  if (held_back_.empty()) return false;
  std::erase_if(held_back_, [index](const held_range& each) { return each.last < index; });
  return std::any_of(held_back_.begin(), held_back_.end(),
                     [index](const held_range& each) { return each.first <= index; });
}

}  // namespace lockstep::sequencer::detail
