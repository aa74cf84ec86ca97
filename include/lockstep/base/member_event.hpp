// member_event: what the member of any group reports.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <utility>

namespace lockstep {

/// A change that an operator wants to know of. See member_options::on_event.
struct member_event {
  enum class about : std::uint8_t { leader, peer, refusal, snapshot, upgrade, divergence, own_trouble, removal };

  about is = about::leader;
  bool is_trouble = false;  ///< log it as a warning
  std::string text;         ///< one human-readable line, without control characters
};

namespace detail {

/// For a text that may quote another node.
inline std::string without_controls(std::string text) {
  for (char& each : text) {
    if (static_cast<unsigned char>(each) < ' ' || each == '\x7f') each = '?';
  }
  return text;
}

/// @param listener  may be empty.
inline void report_event(const std::function<void(const member_event&)>& listener, member_event::about is,
                         bool is_trouble, std::string text) {
  if (listener) listener({is, is_trouble, without_controls(std::move(text))});
}

/// @param leader  0: there is none.
inline void report_leader(const std::function<void(const member_event&)>& listener, std::uint64_t leader,
                          std::uint64_t epoch) {
  report_event(
      listener, member_event::about::leader, leader == 0,
      leader == 0 ? "no leader" : "node " + std::to_string(leader) + " leads in epoch " + std::to_string(epoch));
}

}  // namespace detail

}  // namespace lockstep
