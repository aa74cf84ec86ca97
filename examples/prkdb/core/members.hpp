// The members of a cluster, and requests to change them. The structs are messages between programs, so fields may only
// be added at their ends.
#pragma once

#include <lockstep/base/values.hpp>
#include <lockstep/env/env.hpp>

#include <string>
#include <vector>

namespace lockstep::prkdb {

struct member_entry {
  std::string name;  ///< its number alone, if the answering node does not know the name
  std::string address;
  bool votes = false;
  bool leads = false;
};

struct members_request {
  bool latest = true;  ///< false: the node answers with what it knows, also without a leader
};

struct member_list {
  std::vector<member_entry> members;
  lockstep::detail::trailing<std::string> warning{};  ///< after a forced removal
};

struct member_change {
  enum class kind : std::uint8_t { add, promote, remove };

  kind what = kind::add;
  std::string name;
  std::string address;                      ///< for add
  duration wait = std::chrono::seconds(5);  ///< for promote: how long the learner may take to catch up

  /// @throws error: invalid.
  void check() const;
};

}  // namespace lockstep::prkdb
