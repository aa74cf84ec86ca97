// A member's answers to a request that passes a limit of size or time, or is invalid.
#pragma once

#include "lockstep/flow/admission_queue.hpp"
#include "lockstep/state/group_answer.hpp"

#include <string>

namespace lockstep::replicated {

/// For a request that an admission_queue has refused.
inline group_answer busy_answer() {
  group_answer busy;
  busy.error = errc::overloaded;
  busy.text = overloaded_text;
  busy.is_busy = true;
  return busy;
}

namespace detail {

inline group_answer refused_answer(std::string why) {
  group_answer answer;
  answer.error = generic_error(std::errc::invalid_argument);
  answer.text = std::move(why);
  return answer;
}

}  // namespace detail

}  // namespace lockstep::replicated

namespace lockstep::detail {

inline replicated::group_answer too_large_answer(std::size_t bytes, std::size_t allowed) {
  replicated::group_answer answer;
  answer.error = errc::record_too_large;
  answer.text =
      answer.error.message() + ": " + std::to_string(bytes) + " bytes, of " + std::to_string(allowed) + " allowed";
  return answer;
}

/// For a command that may still be applied.
inline replicated::group_answer timed_out_answer() {
  replicated::group_answer answer;
  answer.error = errc::timed_out;
  answer.outcome_unknown = true;
  return answer;
}

}  // namespace lockstep::detail
