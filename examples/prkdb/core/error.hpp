// error: the reason why a PrkDB request failed.
#pragma once

#include <lockstep/base/detail/linkage.hpp>

#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>

namespace lockstep::prkdb {

/// Nothing was changed, except perhaps after outcome_unknown. The numbers are sent between programs.
enum class fault : std::uint32_t {
  invalid = 1,
  unauthorized,
  forbidden,
  unknown_collection,
  version_mismatch,
  other_history,  ///< the token's write was lost with its leader, or is of another database
  gone,           ///< the changes after the token are no longer kept
  too_large,
  not_leader,
  wrong_partition,
  unavailable,  ///< try again later
  outcome_unknown,
  refused,  ///< the members of the cluster cannot be changed that way
};

class LOCKSTEP_VISIBLE error : public std::runtime_error {
 public:
  error(fault kind, const std::string& text, std::string leader = {})
      : std::runtime_error(text), kind_(kind), leader_(std::move(leader)) {}

  [[nodiscard]] fault kind() const noexcept { return kind_; }
  /// With not_leader: the leader's address, if it is known.
  [[nodiscard]] const std::string& leader() const noexcept { return leader_; }

 private:
  fault kind_;
  std::string leader_;
};

inline error not_leader(const std::string& node, const std::string& leader) {
  return {fault::not_leader,
          node + " is not the leader; " + (leader.empty() ? "no leader is known" : "the leader is at " + leader),
          leader};
}

}  // namespace lockstep::prkdb
