// The limits of a member's apply(): its size and its time.
#pragma once

#include "lockstep/raft/group_answer.hpp"

#include <string>

namespace lockstep::detail {

inline raft::group_answer too_large_answer(std::size_t bytes, std::size_t allowed) {
  raft::group_answer answer;
  answer.error = errc::record_too_large;
  answer.text =
      answer.error.message() + ": " + std::to_string(bytes) + " bytes, of " + std::to_string(allowed) + " allowed";
  return answer;
}

/// For a command that may still be applied.
inline raft::group_answer timed_out_answer() {
  raft::group_answer answer;
  answer.error = errc::timed_out;
  answer.outcome_unknown = true;
  return answer;
}

}  // namespace lockstep::detail
