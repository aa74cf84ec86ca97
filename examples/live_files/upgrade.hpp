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

  /// Runs until it is cancelled. It keeps asking after the upgrade, because an older node may be added.
  awaitable<void> run() {
    for (duration pause = std::chrono::milliseconds(20);; pause = std::min<duration>(2 * pause, longest_pause)) {
      std::map<node_id, std::error_code> failed;
      const std::vector<node_id> peers = of_.on.peers();
      for (const node_id each : peers) {
        byte_buffer nothing;
        const rpc_status asked = co_await of_.on.member->call(each, new_records_method, {}, nothing, call_limit);
        if (!asked.ok()) failed[each] = asked.code();
      }
      unconfirmed_ = std::move(failed);
      const bool knows_members = of_.on.is_member() && peers == of_.on.peers();  // a new node gets the list late
      const bool may_begin = knows_members && unconfirmed_.empty();
      if (may_begin && !of_.files.has_new_records()) co_await of_.changes.begin_new_records(of_.options.id);
      co_await sleep_for(of_.on.in, of_.files.has_new_records() ? 10 * longest_pause : pause);
    }
  }

  /// The members that did not confirm in the last round. Older ones answer with errc::unknown_method.
  [[nodiscard]] const std::map<node_id, std::error_code>& unconfirmed() const noexcept { return unconfirmed_; }

 private:
  static constexpr duration longest_pause = std::chrono::seconds(1);
  static constexpr duration call_limit = std::chrono::seconds(10);

  workspace& of_;
  std::map<node_id, std::error_code> unconfirmed_;
};

}  // namespace lockstep::live_files
