// group_answer: the outcome of a request to a group.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/detail/wire_texts.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"

namespace lockstep::replicated {

/// Whether a request has taken effect.
enum class call_effect : std::uint8_t { not_applied, applied, unknown };

/// A failed request to a group. Its text also says what effect() does.
class LOCKSTEP_VISIBLE call_error : public lockstep::detail::worded_error {
 public:
  /// Adds the words for `effect` to `text`, unless it has them already.
  call_error(error_code code, const std::string& text, call_effect effect)
      : worded_error(code, with_effect(text, effect)), effect_(effect) {}

  /// Whether the request was applied despite the error. Repeating it is safe after call_effect::not_applied.
  [[nodiscard]] call_effect effect() const noexcept { return effect_; }
  /// For the library: group_answer::cause.
  [[nodiscard]] lockstep::detail::refusal_cause cause() const noexcept { return cause_; }

 private:
  static std::string with_effect(const std::string& text, call_effect effect) {
    const char* const words = effect == call_effect::applied   ? "the command was applied"
                              : effect == call_effect::unknown ? "outcome unknown"
                                                               : "nothing was changed";
    return text.find(words) == std::string::npos ? text + "; " + words : text;
  }

  friend struct group_answer;

  call_effect effect_;
  lockstep::detail::refusal_cause cause_ = {};
};

/// The outcome of a request to a group.
///
/// @code{.unparsed}
///   error             outcome_unknown   meaning
///   none              -                 done; `at` and `result` are set
///   not_leader        false             nothing was changed: no leader was reached in time
///   timed_out         true              the request was sent, and may or may not be applied
///   session_lost      true              likewise: its session has ended
///   answer_lost       true              the command was applied, but its answer is too large; see effect()
///   overloaded        false             the request could not have finished in time, or too many sessions are open
///   invalid_argument  false             the request is invalid; the text gives the reason
///   others            false             the leader rejected it, or its disk failed: nothing was changed
/// @endcode
struct group_answer {
  error_code error;
  bool outcome_unknown = false;
  std::string text;    ///< details of `error`, if any
  position at;         ///< the position of the request's record
  byte_buffer result;  ///< the state machine's answer

  /// An earlier attempt may have taken effect as well.
  bool was_doubtful = false;
  /// With remote_failure: the leader of a service has refused the request, because not all members can apply it.
  bool is_unsupported = false;
  /// With overloaded: the group has more work than it can do, so a later attempt may succeed.
  bool is_busy = false;
  bool is_queue_full = false;  ///< with is_busy: rpc has refused it, whatever its limit, so a retry may succeed
  lockstep::detail::refusal_cause cause = {};  ///< for the library: set where a peer's refusal is decoded

  /// Whether the request has succeeded, so that `at` and `result` are set.
  [[nodiscard]] bool ok() const noexcept { return !error; }
  /// Whether the request was applied, which decides whether it is safe to repeat. With answer_lost, outcome_unknown is
  /// set only so that a caller which tests that flag does not repeat the command.
  [[nodiscard]] call_effect effect() const noexcept {
    if (ok() || error == errc::answer_lost) return call_effect::applied;
    return outcome_unknown ? call_effect::unknown : call_effect::not_applied;
  }
  /// A human-readable text. It contains "outcome unknown" exactly when the effect() is.
  [[nodiscard]] std::string message() const {
    if (ok()) return "ok";
    return (text.empty() ? error.message() : text) + (effect() == call_effect::unknown ? "; outcome unknown" : "");
  }
  /// The exception that throw_if_failed() throws, with `error`, message() and effect().
  [[nodiscard]] call_error as_exception() const {
    call_error made(error, message(), effect());
    made.cause_ = cause;
    return made;
  }
  /// Turns a failure into an exception.
  /// @throws call_error unless ok().
  void throw_if_failed() const {
    if (!ok()) throw as_exception();
  }
};

}  // namespace lockstep::replicated
