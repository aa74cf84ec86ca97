// node_laggards: what a Raft leader keeps for followers that are behind, so that each needs at most one snapshot: the
// snapshot that it has begun to receive, even if there is a newer one, and the records that it needs next.
#pragma once

#include "lockstep/raft/detail/node/context.hpp"

#include <functional>
#include <map>
#include <memory>

namespace lockstep::raft::detail {

/// Whether that member is connected, and not silent.
using hearing_test = std::function<bool(node_id)>;

template <environment Env>
class node_laggards {
 public:
  using open_snapshot = std::shared_ptr<typename basic_snapshot_store<Env>::reader>;

  node_laggards(node_context<Env>& context, hearing_test hears) : node_(context), hears_(std::move(hears)) {}

  void on_transfer(node_id follower, open_snapshot file) { transfers_[follower] = std::move(file); }
  void forget(node_id follower) { transfers_.erase(follower); }
  void forget_all() { transfers_.clear(); }

  /// The snapshot that the follower has begun to receive, if it covers `least` and the log continues it. Or null.
  [[nodiscard]] open_snapshot unfinished(node_id follower, index_t least) {
    prune();
    const auto found = transfers_.find(follower);
    return found != transfers_.end() && found->second && index_of(found->second) >= least ? found->second : nullptr;
  }

  /// Closes the snapshots that are of no more use. A removed file takes its space until then.
  void prune() {
    for (auto next = transfers_.begin(); next != transfers_.end();) {
      auto& [id, file] = *next;
      const progress* const known = node_.core().progress_of(id);
      if (known && file && known->match() >= index_of(file)) file.reset();
      const bool is_over =
          !known || held_by(id, *known) < node_.log().base().index || known->match() >= node_.core().commit();
      next = is_over ? transfers_.erase(next) : std::next(next);
    }
  }

  /// The last record, up to `covered`, that no follower needs. One that lacks more than `most_bytes` of these does not
  /// count, and neither does a silent one that was sent no snapshot.
  [[nodiscard]] index_t last_unneeded(index_t covered, std::uint64_t most_bytes) const {
    const basic_append_log<Env>& log = node_.log();
    index_t last = covered;
    node_.core().members().for_each_member([&](node_id id) {
      const progress* const known = node_.core().progress_of(id);
      const index_t held = known ? held_by(id, *known) : last;
      if (held >= last || held < log.base().index || !(transfers_.contains(id) || hears_(id))) return;
      if (log.bytes_from(held + 1) - log.bytes_from(covered + 1) <= most_bytes) last = held;
    });
    return last;
  }

 private:
  static index_t index_of(const open_snapshot& file) noexcept { return file->info().id.at.index; }

  [[nodiscard]] index_t held_by(node_id id, const progress& known) const {
    const auto found = transfers_.find(id);
    if (found != transfers_.end() && found->second) return index_of(found->second);
    return known.state() == progress::state_t::replicate ? known.match() : known.next() - 1;
  }

  node_context<Env>& node_;
  const hearing_test hears_;
  std::map<node_id, open_snapshot> transfers_;  // null from the installation until the follower has caught up
};

}  // namespace lockstep::raft::detail
