// Prepares the logs that earlier leaders would have left on a node.
#pragma once

#include "cluster.hpp"

namespace lockstep::sequencer::test {

/// Restarts a node with a prepared log: one durable message of `sender` for each of these epochs.
inline void give(cluster& c, node_id id, sender_id sender, std::initializer_list<epoch_t> epochs, hard_state hard) {
  node& to = c.nodes.at(id);
  to.core.reset();
  std::uint64_t n = 0;
  for (const epoch_t epoch : epochs) {
    ++n;
    const auto [text, is_new] = c.said.try_emplace({sender, n}, std::to_string(sender) + "/" + std::to_string(n));
    std::vector<std::byte> bytes(entry_head_bytes + text->second.size());
    const auto head = encode_head({sender, n, n, {}});
    std::copy(head.begin(), head.end(), bytes.begin());
    std::copy_n(as_bytes(text->second).begin(), text->second.size(), bytes.begin() + entry_head_bytes);
    to.log.append(epoch, data_record, bytes);
  }
  to.log.sync(to.log.last().index);
  to.hard = hard;
  c.epoch = std::max(c.epoch, hard.epoch);
  c.start(id);
}

}  // namespace lockstep::sequencer::test
