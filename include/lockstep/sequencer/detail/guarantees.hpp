// guarantees: the settings that decide what a group's order is worth. Members compare them in each handshake, and store
// them with the order. Both use one text:
//
//   members 1,2,3; majority_gate on; quorum_acks on
//
// A list of more than 48 characters is replaced by "COUNT#HASH". The file has the text and its decimal XXH3-64, one
// line each.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/quorum/majority.hpp"

#include <optional>
#include <string>
#include <string_view>

namespace lockstep::sequencer::detail {

struct guarantees {
  std::string members;  ///< the ids only, because addresses may change
  bool majority_gate = true;
  bool quorum_acks = true;

  friend bool operator==(const guarantees&, const guarantees&) = default;

  [[nodiscard]] static std::string list_of(const quorums::majority& ids) {
    std::string list;
    for (const node_id id : ids) list += (list.empty() ? "" : ",") + std::to_string(id);
    return list.size() <= 48 ? list : std::to_string(ids.size()) + "#" + std::to_string(xxh3_64(as_bytes(list)));
  }

  [[nodiscard]] bool needs_majority() const noexcept { return majority_gate || quorum_acks; }
  /// Whether the list is known to lack this node.
  [[nodiscard]] bool omit(node_id id) const {
    const bool is_hashed = members.find('#') != std::string::npos;
    return !is_hashed && ("," + members + ",").find("," + std::to_string(id) + ",") == std::string::npos;
  }

  /// Whether these break no promise of `earlier`. Without a majority, no promise depends on the members.
  [[nodiscard]] bool keep(const guarantees& earlier) const noexcept {
    if (earlier.needs_majority() && members != earlier.members) return false;
    return (majority_gate || !earlier.majority_gate) && (quorum_acks || !earlier.quorum_acks);
  }
  [[nodiscard]] bool match(const guarantees& other) const noexcept { return keep(other) && other.keep(*this); }

  [[nodiscard]] std::string text() const {
    return "members " + members + "; majority_gate " + (majority_gate ? "on" : "off") + "; quorum_acks " +
           (quorum_acks ? "on" : "off");
  }

  /// Ignores what follows the text, so that a later release can add to it.
  [[nodiscard]] static std::optional<guarantees> parse(std::string_view from) {
    constexpr std::string_view head = "members ";
    if (!from.starts_with(head)) return std::nullopt;
    guarantees found;
    found.members = from.substr(head.size(), from.find_first_not_of("0123456789,#", head.size()) - head.size());
    found.majority_gate = from.find("majority_gate on") != std::string_view::npos;
    found.quorum_acks = from.find("quorum_acks on") != std::string_view::npos;
    if (!from.starts_with(found.text())) return std::nullopt;
    return found;
  }
};

}  // namespace lockstep::sequencer::detail
