// The function bodies of lockstep/state/detail/peer_facts.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/state/detail/peer_facts.hpp"

#include <algorithm>

namespace lockstep::replicated::detail {

LOCKSTEP_DECL bool announcement::has(std::string_view feature) const {
  if (!text) return false;
  return (" " + text->substr(0, text->find('\n')) + " ").find(" " + std::string(feature) + " ") != std::string::npos;
}

LOCKSTEP_DECL support support_for(std::span<const announcement> others, std::string_view feature) {
  support least = support::whole;
  for (const announcement& each : others) {
    if (!each.has(feature)) least = std::min(least, each.is_connected ? support::lacking : support::unheard);
  }
  return least;
}

// --- this member

LOCKSTEP_DECL bool peer_facts::set(trait own, bool has_it) {
  if (own_.has(own) == has_it) return false;
  std::erase(change_own().traits, static_cast<char>(own));
  if (has_it) own_.traits += static_cast<char>(own);
  return true;
}

LOCKSTEP_DECL bool peer_facts::set_room(const disk_room& own) {
  if (own_.room == own) return false;
  change_own().room = own;
  return true;
}

// --- the others

LOCKSTEP_DECL const member_facts* peer_facts::of(node_id id) const {
  const auto found = others_.find(id);
  return found == others_.end() ? nullptr : &found->second;
}

LOCKSTEP_DECL bool peer_facts::has(node_id id, trait wanted) const {
  const member_facts* const found = of(id);
  return found && found->has(wanted);
}

LOCKSTEP_DECL const std::string* peer_facts::announcement_of(node_id id) const {
  const member_facts* const found = of(id);
  return found && !found->announcement.empty() ? &found->announcement : nullptr;
}

LOCKSTEP_DECL disk_room peer_facts::room_of(node_id id) const {
  const member_facts* const found = of(id);
  return found ? found->room : disk_room();
}

LOCKSTEP_DECL void peer_facts::take(node_id from, member_facts facts) {
  member_facts& known = others_[from];
  if (facts.serial < known.serial) return;  // they were overtaken on another connection
  if (facts.announcement != known.announcement) ++announcements_;
  for (std::int64_t* const each : {&facts.room.spare, &facts.room.freeable, &facts.room.wanted}) {
    *each = std::clamp(*each, -disk_room::ample, disk_room::ample);
  }
  known = std::move(facts);
  note_change();
}

LOCKSTEP_DECL void peer_facts::forget(node_id disconnected) {
  if (others_.erase(disconnected) == 0) return;
  ++announcements_;
  note_change();
}

LOCKSTEP_DECL void peer_facts::count_stored(const room_need& record) {
  for (auto& [id, facts] : others_) {
    if (facts.room.is_ample()) continue;
    // Its next facts tell whether a snapshot gives these bytes back.
    if (judge_disk(facts.room, record) == room_verdict::fits) facts.room.freeable += record.bytes;
    facts.room.spare -= 2 * record.bytes;
  }
}

LOCKSTEP_DECL void peer_facts::note_change() {
  ++changes_;
  is_another_short_ =
      std::any_of(others_.begin(), others_.end(), [](const auto& each) { return !each.second.room.is_ample(); });
}

}  // namespace lockstep::replicated::detail
