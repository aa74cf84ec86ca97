// Quorums: compute the commit index and the result of a vote from the state of each voter.
//
// While the members change, a decision needs a majority of the old voters and one of the new ("joint consensus":
// Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", section 6).
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/quorum/id_set.hpp"

#include <algorithm>
#include <array>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <span>
#include <type_traits>
#include <vector>

namespace lockstep::quorums {

/// Greater than the index of any record. An empty quorum has committed this index.
inline constexpr index_t every_index = std::numeric_limits<index_t>::max();

/// The outcome of a vote, as far as it is counted.
enum class vote_result : std::uint8_t {
  pending,  ///< the missing votes decide
  lost,     ///< the missing votes cannot change the result
  won,      ///< the missing votes cannot change the result
};

/// A callable that returns a voter's T, or nothing if that is unknown.
template <class F, class T>
concept known_of_voter = std::is_invocable_r_v<std::optional<T>, F&, node_id>;

/// A set of voters that decides by majority. The empty set has committed everything and wins every vote, so that it can
/// serve as the missing half of a joint quorum.
class majority : public id_set {
 public:
  using id_set::id_set;

  /// The size of a majority.
  [[nodiscard]] std::size_t quorum() const noexcept { return size() / 2 + 1; }

  /// The greatest index that a majority has. Asks for each voter once; allocates for more than 7 voters only.
  /// @param acked  returns the last index that a voter is known to have; std::nullopt counts as 0.
  template <known_of_voter<index_t> Acked>
  [[nodiscard]] index_t committed(Acked&& acked) const;

  /// Counts the votes.
  /// @param voted  returns true if a voter has granted its vote, and false if it has refused.
  template <known_of_voter<bool> Voted>
  [[nodiscard]] vote_result vote(Voted&& voted) const;

  friend bool operator==(const majority&, const majority&) = default;
};

/// Two majorities that must agree; an ordinary configuration has no outgoing one.
struct joint {
  majority incoming;  ///< the new voters
  majority outgoing;  ///< the old voters, which also decide until the joint configuration ends

  /// Whether `id` votes in either half.
  [[nodiscard]] bool contains(node_id id) const noexcept { return incoming.contains(id) || outgoing.contains(id); }

  /// Calls `visit` once for each voter, even if it is in both halves.
  template <std::invocable<node_id> Visit>
  void for_each(Visit&& visit) const {
    for (const node_id id : incoming) visit(id);
    for (const node_id id : outgoing) {
      if (!incoming.contains(id)) visit(id);
    }
  }

  /// The greatest index that both majorities have. See majority::committed().
  template <known_of_voter<index_t> Acked>
  [[nodiscard]] index_t committed(Acked&& acked) const {
    return std::min(incoming.committed(acked), outgoing.committed(acked));
  }

  /// A vote is won if both halves win it, and lost if either loses it. See majority::vote().
  template <known_of_voter<bool> Voted>
  [[nodiscard]] vote_result vote(Voted&& voted) const {
    const vote_result in = incoming.vote(voted);
    const vote_result out = outgoing.vote(voted);
    if (in == out) return in;
    return in == vote_result::lost || out == vote_result::lost ? vote_result::lost : vote_result::pending;
  }

  friend bool operator==(const joint&, const joint&) = default;
};

// --- implementation

template <known_of_voter<index_t> Acked>
index_t majority::committed(Acked&& acked) const {
  if (empty()) return every_index;
  std::array<index_t, 7> few{};
  std::vector<index_t> many;
  if (size() > few.size()) many.resize(size());
  const std::span<index_t> indexes(many.empty() ? few.data() : many.data(), size());
  std::transform(begin(), end(), indexes.begin(), [&](node_id id) {
    const std::optional<index_t> known = acked(id);
    return known.value_or(0);
  });
  // quorum() voters have at least the quorum()-th greatest index.
  index_t* const lowest_of_quorum = indexes.data() + (quorum() - 1);
  std::nth_element(indexes.data(), lowest_of_quorum, indexes.data() + indexes.size(), std::greater<>());
  return *lowest_of_quorum;
}

template <known_of_voter<bool> Voted>
vote_result majority::vote(Voted&& voted) const {
  if (empty()) return vote_result::won;
  std::size_t granted = 0;
  std::size_t refused = 0;
  for (const node_id id : *this) {
    const std::optional<bool> known = voted(id);
    if (known) ++(*known ? granted : refused);
  }
  if (granted >= quorum()) return vote_result::won;
  return size() - refused < quorum() ? vote_result::lost : vote_result::pending;
}

}  // namespace lockstep::quorums

namespace lockstep::replicated {
using quorums::every_index;
using quorums::joint;
using quorums::known_of_voter;
using quorums::majority;
using quorums::vote_result;
}  // namespace lockstep::replicated
