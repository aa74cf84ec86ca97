// shipping: a leader's followers, and what each has acknowledged.
#pragma once

#include "prkdb/node/journal.hpp"

namespace lockstep::prkdb {

class shipping {
 public:
  shipping(node& of, journal& kept);

  /// Ships the log to a follower that was welcomed, until its connection ends.
  awaitable<void> serve(std::string id, basic_channel<env>& to);
  /// Completes when the connected followers have the whole log, or make no progress.
  awaitable<void> let_followers_finish();
  /// Ends the connections, and the waits for them.
  void dismiss_all();

  /// Before a write. @throws error: unavailable when fewer than min_followers are connected.
  void require_followers() const;
  /// Completes when min_followers have the record. @throws error: outcome_unknown.
  awaitable<void> acknowledged(index_t index);

  [[nodiscard]] bool is_connected(const std::string& id) const { return connected_.contains(id); }
  void describe(node_status& into) const;

 private:
  struct connection;

  awaitable<void> wait_for_finishing(index_t last, duration silence, time_point end);

  node& node_;
  journal& journal_;
  std::map<std::string, std::shared_ptr<connection>> connected_;
  std::map<std::string, index_t> expected_;   // the configured followers, with what they had when they left
  std::map<std::string, index_t> finishing_;  // what each follower has that let_followers_finish() waits for
  std::uint64_t dismissals_ = 0;
  timed_waits<env> acks_;
};

}  // namespace lockstep::prkdb
