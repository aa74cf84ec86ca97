// How a running store copes with damage that no other node can repair: it writes a snapshot. See cityhall/store.hpp.
#pragma once

#include "cityhall/store.hpp"

namespace lockstep::cityhall {

template <environment Env>
scrub_options basic_store<Env>::scrubbing() {
  scrub_options made;
  made.pause = options_.scrub_pause;
  made.on_damage = options_.on_damage;
  made.on_lost = [this](index_t index) {
    if (index > snapshot_.index && index <= state_.at().index) needs_snapshot_ = true;
    snapshot_due_.notify_all();
  };
  made.after_pass = [this] { return reread_snapshot(); };
  return made;
}

template <environment Env>
awaitable<void> basic_store<Env>::reread_snapshot() {
  const position at = snapshot_;
  if (at.index == 0) co_return;
  const auto mapped = snapshots_.map();
  snapshot_check check(mapped ? mapped->bytes() : bytes_view());
  while (!check.rest().empty() && snapshot_ == at) {
    const bytes_view piece = check.rest().first(std::min(check.rest().size(), basic_scrubber<Env>::piece_bytes));
    check.advance(piece.size());
    if constexpr (requires { mapped->unload(piece); }) mapped->unload(piece);
    co_await scrubber_->pace();
  }
  if (check.has_failed()) renew_snapshot(at);
}

template <environment Env>
void basic_store<Env>::renew_snapshot(const position& damaged) {
  if (damaged != snapshot_ || rewind_pending_ || std::exchange(is_snapshot_damaged_, true)) return;
  options_.on_damage(snapshots_.path() + " is damaged, and is repaired by a new snapshot. Check the disk");
  snapshot_due_.notify_all();
}

}  // namespace lockstep::cityhall
