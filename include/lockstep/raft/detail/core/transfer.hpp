// raft::core: leadership transfer (dissertation, 3.10).
#pragma once

#include "lockstep/raft/core.hpp"

namespace lockstep::raft {

template <core_log Log>
const effects& core<Log>::transfer(node_id peer_id, instant now, error_code& ec) {
  begin(now);
  ec.clear();
  wake();
  leading* const lead = as_leader();
  if (!lead) {
    ec = errc::not_leader;
  } else if (!members().voters.contains(peer_id) || members().witnesses.contains(peer_id)) {
    ec = errc::wrong_node;
  } else if (peer* const target = find_peer(peer_id)) {
    lead->transfer_to = peer_id;
    lead->transfer_until = now_ + options_.election_timeout;
    send_timeout_now_if_ready(*target);
  }
  return done();
}

template <core_log Log>
void core<Log>::send_timeout_now_if_ready(const peer& to) {
  if (to.progress.match() != last_index_) return;
  send(to.id, message_type::timeout_now);
  as_leader()->sent_timeout_now = true;
}

// A removed leader picks the most up-to-date voter as its successor, which saves the group an election timeout.
template <core_log Log>
void core<Log>::hand_over() {
  const peer* best = nullptr;
  for (const peer& each : as_leader()->peers) {
    const bool can_lead = members().voters.contains(each.id) && !members().witnesses.contains(each.id);
    if (can_lead && (!best || each.progress.match() > best->progress.match())) best = &each;
  }
  if (best) send(best->id, message_type::timeout_now);
}

template <core_log Log>
void core<Log>::on_timeout_now(const message& in) {
  if (as_leader() || !may_campaign()) return;
  campaign(campaign_kind::transfer, in.from);
}

}  // namespace lockstep::raft
