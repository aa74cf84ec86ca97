// own_room: the disk's reserve for a program with a protocol of its own, whose nodes do not tell each other about their
// disks. A member has its own room_keeper, and does not run this one.
#pragma once

#include "lockstep/state/detail/room_keeper.hpp"

namespace lockstep::shipping::detail {

inline system_error no_room_error() {
  return {generic_error(std::errc::no_space_on_device), "the rest of the disk is kept for a snapshot"};
}

struct no_other_members {
  replicated::detail::peer_facts none;
};

template <environment Env>
class own_room : no_other_members, public lockstep::detail::room_keeper<Env> {
 public:
  own_room(Env& env, basic_snapshots<Env>& snapshots)
      : lockstep::detail::room_keeper<Env>(
            env, 0, {}, snapshots, none, [] {}, [] {}),
        snapshots_(snapshots) {}

  /// @throws system_error: no_space_on_device. A follower that is overrun during its snapshot could never free its
  /// disk.
  void on_received(std::size_t bytes) {
    this->on_applied(bytes);
    if (!this->must_make_room()) return;
    const bool uses_reserve = !snapshots_.lock().empty();
    const std::int64_t left = uses_reserve ? this->free_for_records() : this->spare_after(0) + this->margin();
    if (left < this->margin() / 2) throw no_room_error();
  }

 private:
  basic_snapshots<Env>& snapshots_;
};

}  // namespace lockstep::shipping::detail
