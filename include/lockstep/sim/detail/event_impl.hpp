// The function bodies of lockstep/sim/detail/event.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/event.hpp"

namespace lockstep::sim::detail {

LOCKSTEP_SIM_DECL block_pool::~block_pool() {
  for (free_block* first : free_) {
    while (first) ::operator delete(std::exchange(first, first->next));
  }
}

LOCKSTEP_SIM_DECL void* block_pool::take(std::size_t bytes) {
  const std::size_t size_class = class_of(bytes);
  if (size_class == classes) return ::operator new(bytes);
  if (free_block* const found = free_[size_class]) {
    free_[size_class] = found->next;
    return found;
  }
  return ::operator new((size_class + 1) * granule);
}

LOCKSTEP_SIM_DECL void block_pool::give_back(void* block, std::size_t bytes) noexcept {
  const std::size_t size_class = class_of(bytes);
  if (size_class == classes) return ::operator delete(block);
  free_[size_class] = ::new (block) free_block{free_[size_class]};
}

LOCKSTEP_SIM_DECL void event_queue::push(const entry& added) {
  std::size_t at = heap_.size();
  heap_.push_back(added);
  while (at != 0) {
    const std::size_t above = (at - 1) / 4;
    if (!(added.when < heap_[above].when)) break;
    heap_[at] = heap_[above];
    at = above;
  }
  heap_[at] = added;
}

LOCKSTEP_SIM_DECL event_queue::entry event_queue::pop() {
  const entry first = heap_.front();
  const entry last = heap_.back();
  heap_.pop_back();
  if (!heap_.empty()) sink(0, last);
  return first;
}

LOCKSTEP_SIM_DECL void event_queue::sink(std::size_t at, const entry& moved) {
  const std::size_t count = heap_.size();
  for (;;) {
    const std::size_t first = at * 4 + 1;
    if (first >= count) break;
    std::size_t least = first;
    for (std::size_t i = first + 1; i < first + 4 && i < count; ++i) {
      if (heap_[i].when < heap_[least].when) least = i;
    }
    if (!(heap_[least].when < moved.when)) break;
    heap_[at] = heap_[least];
    at = least;
  }
  heap_[at] = moved;
}

LOCKSTEP_SIM_DECL std::vector<event*> event_queue::take_all_of(const event_owner* owner) {
  std::vector<entry> taken, left;
  for (const entry& each : heap_) (each.what->owner == owner ? taken : left).push_back(each);
  if (taken.empty()) return {};
  heap_.clear();
  for (const entry& each : left) push(each);
  std::vector<event*> events;
  event_queue sorted;
  for (const entry& each : taken) sorted.push(each);
  while (!sorted.empty()) events.push_back(sorted.pop().what);
  return events;
}

}  // namespace lockstep::sim::detail
