// following: a follower's connections to its leader, its retries, and its lag.
#pragma once

#include "prkdb/node/journal.hpp"

#include <lockstep/catchup/follower_options.hpp>

#include <deque>

namespace lockstep::prkdb {

/// A follower repairs damaged files from its leader. @throws system_error: corrupt.
awaitable<void> open_journal(node& of, journal& kept);

class following final : follower_events {
 public:
  following(node& of, journal& kept);

  /// Runs until stop(). @throws when the journal has failed.
  awaitable<void> run();
  void stop();
  /// Ends the pause between two polls or two retries.
  void hurry();
  /// Rises with all that arrives from the leader, except heartbeats.
  [[nodiscard]] std::uint64_t progress() const noexcept { return progress_; }

  /// The address that has last answered as the leader; at first, the first one.
  [[nodiscard]] std::string leader_address() const { return leaders_[current_].to_string(); }
  /// The writes that the leader is known to have, and this node has not applied.
  [[nodiscard]] std::uint64_t behind() const;

 private:
  struct failure {
    error_type type = error_type::connection_error;
    std::string text;
  };
  struct mark {
    index_t index = 0;
    time_point at;
  };

  awaitable<void> attempt(std::size_t leader, failure& failures);
  awaitable<void> follow(std::size_t leader);
  void note_applied();
  void note_sync(index_t last);

  void fetch_begun() override { fetched_at_ = node_.in.now(); }
  void heartbeat_heard(index_t source_last) override;
  void received(index_t first, index_t last, std::size_t bytes) override;
  awaitable<void> diverged(position common, index_t first_lost, index_t last_lost, std::string saved_to) override;
  awaitable<void> snapshot_begin(position upto, std::uint64_t size) override;
  awaitable<void> snapshot_chunk(bytes_view bytes) override {
    ++progress_;
    return snapshot_->write(bytes);
  }
  awaitable<void> snapshot_end() override;

  node& node_;
  journal& journal_;
  const std::vector<address> leaders_;
  std::size_t current_ = 0;
  bool is_stopped_ = false;
  bool is_hurried_ = false;
  time_point reconnects_at_once_from_{};
  std::uint64_t progress_ = 0;

  std::optional<basic_channel<env>> channel_;
  std::optional<new_file> snapshot_;
  std::optional<index_t> shared_;  // set when this node has later records that the leader lacks
  lineage leaders_epochs_;
  index_t leader_last_ = 0;
  time_point fetched_at_{};
  std::deque<mark> heard_;  // the leader's unapplied positions, and when it had them
  std::deque<mark> syncs_;  // when each batch that is not applied yet was asked for
};

}  // namespace lockstep::prkdb
