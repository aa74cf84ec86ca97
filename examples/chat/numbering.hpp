// numbering: numbers the messages of a Raft log, and drops duplicates.
#pragma once

#include "chat/order.hpp"

#include <lockstep/raft/node.hpp>
#include <lockstep/sequencer/sender_table.hpp>

#include <spdlog/spdlog.h>

#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <vector>

namespace lockstep::chat {

/// A state machine. Raft applies its log from the beginning at each start, and the log is kept whole: so there are no
/// snapshots. Thread safety: none.
class numbering {
 public:
  /// @param to  outlives this.
  numbering(order_listener& to, std::shared_ptr<spdlog::logger> log) : listener_(to), log_(std::move(log)) {}

  void apply(const replicated::entry& next, byte_buffer& result);
  awaitable<void> snapshot(replicated::snapshot_sink& to);
  awaitable<void> restore(replicated::snapshot_source& from);
  awaitable<void> digest(replicated::snapshot_sink& to) const;

  /// The action that the leader takes for a submission.
  enum class advice : std::uint8_t {
    propose,
    wait,    ///< it is already proposed, but not applied
    answer,  ///< it is ordered: see `told`
  };
  advice advise(epoch_t term, index_t applied, const sequencer::submission& of, sequencer::answer& told);
  /// The caller has left. If the proposal has reached the log, it is not after record `last`.
  void abandon_proposal(const sequencer::submission& of, index_t last) {
    if (const auto found = proposed_.find({of.sender, of.n}); found != proposed_.end()) found->second = last;
  }
  /// Forgets a proposal that is no longer in flight.
  void forget_proposal(const sequencer::submission& of) { proposed_.erase({of.sender, of.n}); }

  [[nodiscard]] std::uint64_t log_time_ns() const noexcept { return senders_.time_ns(); }

  /// See order::read(). @param log  the log that this machine is applied from.
  [[nodiscard]] std::vector<ordered_message> read(append_log& log, index_t first, std::size_t max_bytes);

 private:
  // A run of consecutive log records that are all messages.
  struct stretch {
    index_t at = 0;             // in the log
    position before;            // of the message before
    std::uint64_t time_ns = 0;  // the log time at its start
  };
  static constexpr index_t longest_stretch = 1024;
  void deliver(const replicated::entry& from, const sequencer::submission& of);

  order_listener& listener_;
  const std::shared_ptr<spdlog::logger> log_;
  sequencer::sender_table senders_;
  position last_;
  index_t last_at_ = 0;  // in the log
  std::vector<stretch> stretches_;
  // The messages that this node proposed in this term and has not applied, with the last record that each may be.
  std::map<std::pair<sequencer::sender_id, std::uint64_t>, index_t> proposed_;
  epoch_t proposed_in_ = 0;
};

}  // namespace lockstep::chat
