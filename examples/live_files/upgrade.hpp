// upgrade: begins the new records once every member knows them, learners included. An older node would skip them.
#pragma once

#include "live_files/workspace.hpp"

#include <lockstep/env/sleep.hpp>

#include <algorithm>

namespace lockstep::live_files {

/// Thread safety: none.
class upgrade {
 public:
  /// @param of  outlives it.
  explicit upgrade(workspace& of) : of_(of) {}

  /// Runs until it is cancelled. After the upgrade it asks the members that are added.
  awaitable<void> run() {
    for (duration pause = std::chrono::milliseconds(20);; pause = std::min<duration>(2 * pause, longest_pause)) {
      const std::vector<node_id> peers = of_.on.peers();
      // Until then all must confirm in one round, since a node may go back to its older program.
      if (!of_.files.has_new_records()) confirmed_.clear();
      for (std::set<node_id>* const ids : {&confirmed_, &refused_})
        std::erase_if(*ids, [&](node_id each) { return std::ranges::count(peers, each) == 0; });
      for (const node_id each : peers) {
        if (!confirmed_.contains(each)) co_await ask(each);
      }
      silent_ = {peers.begin(), peers.end()};
      std::erase_if(silent_, [this](node_id each) { return confirmed_.contains(each); });
      const bool knows_members = of_.on.is_member() && peers == of_.on.peers();  // a new node gets the list late
      if (knows_members && silent_.empty() && !of_.files.has_new_records())
        co_await of_.changes.begin_new_records(of_.options.id);
      co_await sleep_for(of_.on.in, pause);
    }
  }

  /// The members for which the upgrade waits. After it, those that are known to be of an older release.
  [[nodiscard]] std::set<node_id> older() const { return of_.files.has_new_records() ? refused_ : silent_; }

 private:
  static constexpr duration longest_pause = std::chrono::seconds(1);
  static constexpr duration call_limit = std::chrono::seconds(10);

  awaitable<void> ask(node_id peer) {
    byte_buffer nothing;
    const rpc_status asked = co_await of_.on.member->call(peer, new_records_method, {}, nothing, call_limit);
    if (asked.ok()) confirmed_.insert(peer);
    if (asked.ok()) refused_.erase(peer);
    if (asked.code() == errc::unknown_method && of_.files.has_new_records()) refused_.insert(peer);
  }

  workspace& of_;
  std::set<node_id> confirmed_;
  std::set<node_id> silent_;  // have not confirmed in the last round
  std::set<node_id> refused_;
};

}  // namespace lockstep::live_files
