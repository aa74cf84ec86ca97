// The texts of refusals that peers recognize, and their one decoder. Pure.
//
// These refusals have no code of their own on the wire, so their texts are protocol and must never change. A sender
// uses the constant, and a receiver decides by cause_in(). A new kind of refusal needs a code instead.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace lockstep::detail {

namespace wire_text {

inline constexpr const char* overloaded =
    "overloaded: the request could not have finished within its limit; nothing was changed";
inline constexpr const char* no_room = "No space left on device, except for a reserve: delete data, or make room";
inline constexpr const char* disk_full = "No space left on device";
inline constexpr const char* result_too_large = "result exceeds the size limit";
inline constexpr const char* record_too_large = "record exceeds the size limit";
inline constexpr const char* not_caught_up = "The node has not caught up, or cannot be reached: it gets no vote yet.";
inline constexpr const char* two_histories = "two histories have writes that the other lacks";

/// The leader and this learner refuse each other's connections. The reason follows.
inline std::string learner_refused(std::uint64_t node) { return "node " + std::to_string(node) + " gets no vote"; }

}  // namespace wire_text

/// Why a request has failed, where its code on the wire does not say so.
enum class refusal_cause : std::uint8_t {
  other,
  overloaded,
  no_room,    ///< a member keeps its reserve; nothing was changed
  disk_full,  ///< any other lack of space, also with an unknown outcome
  result_too_large,
  record_too_large,
  not_caught_up,
  learner_refused,
  two_histories,
};

/// Decodes the text of a failure that has arrived from a peer.
inline refusal_cause cause_in(std::string_view text) {
  if (text.ends_with(wire_text::overloaded)) return refusal_cause::overloaded;
  if (text == wire_text::no_room) return refusal_cause::no_room;
  if (text.starts_with(wire_text::result_too_large)) return refusal_cause::result_too_large;
  if (text.starts_with(wire_text::record_too_large)) return refusal_cause::record_too_large;
  if (text.starts_with(wire_text::not_caught_up)) return refusal_cause::not_caught_up;
  if (text.find(wire_text::two_histories) != std::string_view::npos) return refusal_cause::two_histories;
  std::uint64_t node = 0;  // the first number in the text
  for (std::size_t at = text.find_first_of("0123456789"); at < text.size() && text[at] >= '0' && text[at] <= '9';
       ++at) {
    node = node * 10 + static_cast<std::uint64_t>(text[at] - '0');
  }
  if (text.starts_with(wire_text::learner_refused(node))) return refusal_cause::learner_refused;
  return text.find(wire_text::disk_full) != std::string_view::npos ? refusal_cause::disk_full : refusal_cause::other;
}

}  // namespace lockstep::detail
