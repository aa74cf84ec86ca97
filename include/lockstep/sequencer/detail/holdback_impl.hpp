// The function bodies of lockstep/sequencer/holdback.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/sequencer/holdback.hpp"

namespace lockstep::sequencer {

LOCKSTEP_SEQUENCER_DECL void holdback::add(const position& previous, const record_batch& records) {
  auto place = std::lower_bound(waiting_.begin(), waiting_.end(), previous.index,
                                [](const held& each, index_t index) { return each.at.index < index; });
  if (place != waiting_.end() && place->at.index == previous.index) {
    if (place->records.last() >= records.last()) return;
    bytes_ -= place->records.bytes().size();
    *place = {previous, records.copy()};
  } else {
    waiting_.insert(place, {previous, records.copy()});
  }
  bytes_ += records.bytes().size();
  while (bytes_ > max_bytes_) drop(std::prev(waiting_.end()), waiting_.end());
}

LOCKSTEP_SEQUENCER_DECL void holdback::clear() noexcept {
  waiting_.clear();
  bytes_ = 0;
}

LOCKSTEP_SEQUENCER_DECL void holdback::drop(std::vector<held>::iterator from, std::vector<held>::iterator to) {
  for (auto at = from; at != to; ++at) bytes_ -= at->records.bytes().size();
  waiting_.erase(from, to);
}

}  // namespace lockstep::sequencer
