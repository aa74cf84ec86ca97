// rpc_status: the outcome of a call.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/wire_texts.hpp"
#include "lockstep/base/errors.hpp"

#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep {

/// Begins the text of a failure whose handler has succeeded. It is part of the protocol: clients learn from it that
/// their request took effect. Any later case of this kind needs a code instead.
inline constexpr std::string_view result_too_large_text = detail::wire_text::result_too_large;

/// The outcome of a call. Before it retries, a caller must know whether the call may have taken effect:
///
/// | code            | outcome_unknown | meaning
/// |-----------------|-----------------|--------
/// | none            | -               | the call succeeded
/// | remote_failure  | false           | the handler failed, with remote_code and text
/// | unknown_method  | false           | not started: the peer does not serve the method
/// | overloaded      | false           | not started: too many pending calls, busy handlers or bytes at the server
/// | closed          | false           | not started: either side is closing, or nothing was sent
/// | closed          | true            | the connection ended, or the peer cancelled the handler, before an answer
/// | timed_out       | false           | nothing was sent, because the connection stayed blocked
/// | timed_out       | true            | the request was sent but not answered in time; the handler is cancelled
/// | frame_too_large | false           | nothing was sent
///
/// The message() of overloaded and frame_too_large names the limit, if that is an option.
class rpc_status {
 public:
  /// A success.
  rpc_status() {}
  /// A failure without details. `unknown` says that the call may have taken effect.
  explicit rpc_status(error_code error, bool unknown = false) : code_(error), outcome_unknown_(unknown) {}
  /// A failure with a text, whose outcome is known.
  rpc_status(error_code error, std::uint32_t remote_code, std::string text)
      : code_(error), remote_code_(remote_code), text_(std::move(text)) {}

  /// Whether the handler succeeded and its answer arrived.
  [[nodiscard]] bool ok() const noexcept { return !code_; }
  /// Why the call failed; no error if ok(). Ask outcome_unknown() before a retry.
  [[nodiscard]] const error_code& code() const noexcept { return code_; }
  /// False means that the call certainly has not taken effect, unless code() is remote_failure.
  [[nodiscard]] bool outcome_unknown() const noexcept { return outcome_unknown_; }
  /// Marks the outcome as unknown, because an earlier attempt of the same call may have taken effect.
  void doubt_outcome() noexcept { outcome_unknown_ = true; }
  /// Returns the handler's error code if code() is remote_failure.
  [[nodiscard]] std::uint32_t remote_code() const noexcept { return remote_code_; }
  /// Returns the handler's text if code() is remote_failure, otherwise any details beyond code().
  [[nodiscard]] const std::string& text() const noexcept { return text_; }

  /// Returns a human-readable description, which ends in "outcome unknown" exactly when outcome_unknown().
  [[nodiscard]] std::string message() const {
    if (ok()) return "ok";
    std::string words = text_.empty() ? code_.message() : text_;
    if (outcome_unknown_) words += ", outcome unknown";
    return words;
  }

  /// @throws system_error unless ok().
  void throw_if_failed() const {
    if (!ok()) throw system_error(code_, message());
  }

 private:
  error_code code_;
  std::uint32_t remote_code_ = 0;
  bool outcome_unknown_ = false;
  std::string text_;
};

/// Thrown by a handler: its caller gets errc::remote_failure with this code and text.
class LOCKSTEP_VISIBLE rpc_error : public std::runtime_error {
 public:
  /// The program defines the meaning of `code`. Other exceptions arrive with the code 0.
  rpc_error(std::uint32_t code, const std::string& text) : std::runtime_error(text), code_(code) {}
  /// The number that the caller reads as rpc_status::remote_code().
  [[nodiscard]] std::uint32_t code() const noexcept { return code_; }

 private:
  std::uint32_t code_;
};

}  // namespace lockstep
