// service_calls: sends a service's encoded requests in the shape that its group allows, and returns the answers in the
// shape that this program knows. The typed client and the member's local calls are thin layers over it.
#pragma once

#include "lockstep/env/timed_waits.hpp"
#include "lockstep/service/client.hpp"
#include "lockstep/service/context.hpp"
#include "lockstep/service/service_shape.hpp"

#include <memory>
#include <optional>
#include <string>

namespace lockstep::replicated::detail {

/// A request on its way.
struct service_call {
  service_call() {}

  service_part is = service_part::apply;
  bool may_be_stale = false;
  byte_buffer bytes;  ///< its number, then its encoding
  /// Decodes a request, and appends its whole encoding. @return false if it is invalid.
  bool (*complete)(bytes_view request, byte_buffer& to) = nullptr;
};

/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class service_calls {
 public:
  service_calls(Env& env, service_shape own) : env_(env), own_(std::move(own)), fetching_(env) {}
  service_calls(const service_calls&) = delete;
  virtual ~service_calls() = default;

  /// @param request  must stay valid until this completes.
  /// @return a result whose verdict is `answered` or `rejected`. @throws call_error.
  awaitable<group_answer> call(const service_call& request, duration limit);

  // A shortcut without a coroutine of its own: if is_plain(), send() the request as it is, and call() only if it
  // must_repeat().
  [[nodiscard]] bool is_plain() const noexcept { return is_known_ && !group_; }
  virtual awaitable<group_answer> send(const service_call& request, bytes_view bytes, duration limit) = 0;
  /// Whether the answer is a refusal that may come from an outdated shape. @throws call_error: it is another failure.
  bool must_repeat(const service_call& request, const group_answer& answer, bool is_fresh = false);

  /// Waits for the group's shape, and compares its changes with this program's. @throws call_error.
  awaitable<void> check_changes();

  [[nodiscard]] const service_shape& own() const noexcept { return own_; }

 protected:
  /// Calls shape_method or any_shape_method.
  virtual awaitable<group_answer> ask_shape(std::uint32_t method, duration limit) = 0;
  /// Whether a request that not every member has yet waits for them, instead of being refused.
  [[nodiscard]] virtual bool waits_for_upgrade() const noexcept { return false; }

 private:
  void forget_shape() noexcept { is_known_ = false; }
  awaitable<group_answer> fetch(std::uint32_t method, time_point deadline);
  [[nodiscard]] std::string fit(const service_call& request, byte_buffer& shorter) const;
  bool narrow_answer(const service_call& request, byte_buffer& result, bool is_fresh) const;
  [[nodiscard]] duration left_until(time_point deadline) const {
    if (deadline == time_point::max()) return duration::max();
    return std::max<duration>(deadline - env_.now(), std::chrono::milliseconds(1));
  }

  Env& env_;
  const service_shape own_;
  bool is_known_ = false;
  std::optional<service_shape> group_;  // empty: it has none, or the same as this program
  single_flight<Env> fetching_;
};

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class service_calls<real::env>;
#endif

inline call_error refused_call(const std::string& why) {
  group_answer refused;
  refused.error = errc::remote_failure;
  refused.text = why;
  return refused.as_exception();
}

/// @param refusal  of a value_as::from(), if that is the cause.
inline call_error undecodable_answer(service_part is, const std::string& refusal = {}) {
  return {errc::malformed,
          "cannot decode the answer: " + (refusal.empty() ? "this program's types differ from the members'" : refusal),
          is == service_part::apply ? call_effect::applied : call_effect::not_applied};
}

// Concurrent callers share one attempt.
template <environment Env>
awaitable<group_answer> service_calls<Env>::fetch(std::uint32_t method, time_point deadline) {
  group_answer answer;
  while (!is_known_ && fetching_.is_under_way() && method == shape_method) {
    const error_code ended = co_await fetching_.wait(deadline);
    if (is_cancelled(ended)) throw system_error(ended, "raft client");
    if (!ended) continue;
    answer.error = errc::not_leader;
    co_return answer;
  }
  if (is_known_) co_return answer;
  std::optional<typename single_flight<Env>::turn> mine;
  if (!fetching_.is_under_way()) mine.emplace(fetching_);
  answer = co_await ask_shape(method, left_until(deadline));
  if (answer.error == errc::unknown_method) answer = group_answer();  // the members run a release without shapes
  if (answer.outcome_unknown) answer.error = errc::not_leader;        // the request itself was not sent
  answer.outcome_unknown = false;
  if (!answer.ok()) co_return answer;
  std::optional<service_shape> found = service_shape::parse(as_text(answer.result.view()));
  if (!found && !answer.result.empty())
    throw refused_call("the group's types are described by a later release of lockstep");
  if (found) {
    found->version = own_.version;
    std::erase_if(found->parts, [](const part_shape& each) {
      return each.is == service_part::state || each.is == service_part::timers;
    });
    if (found->text() == own_.text()) found.reset();
  }
  group_ = std::move(found);
  is_known_ = true;
  co_return answer;
}

// Returns why the request cannot be sent. If the group lacks fields that have their default values, fills `shorter`.
template <environment Env>
std::string service_calls<Env>::fit(const service_call& request, byte_buffer& shorter) const {
  const bytes_view encoded = request.bytes.view().subspan(1);
  const part_shape& mine = *own_.find(request.is, static_cast<std::uint8_t>(request.bytes.view().front()));
  std::string conflict = conflict_in(mine, own_, *group_);
  if (const part_shape* const rejection = own_.find(service_part::rejection); rejection && conflict.empty()) {
    conflict = conflict_in(*rejection, own_, *group_);
  }
  if (!conflict.empty()) return "this program's types differ from the group's: " + conflict;
  const part_shape* const theirs = group_->find(mine.is, mine.number);
  if (!theirs) return mine.title() + " is retired, or not every member has it yet";

  shorter.append(request.bytes.view().first(1));
  const narrowed how = narrow(encoded, common_part(mine.value, theirs->value), shorter);
  byte_buffer again;
  const bool is_equal = how == narrowed::shortened && request.complete(shorter.view().subspan(1), again) &&
                        as_text(again.view()) == as_text(encoded);
  if (how == narrowed::unchanged || is_equal) return {};
  return mine.title() + " uses a field or alternative that not every member has yet; the first is " +
         first_lacking(theirs->value, mine.value, mine.value.name);
}

// Drops the fields of the answer that this program or the group's shape lacks. Unless that shape `is_fresh`, it returns
// false instead if the answer has grown by fields that this program may know.
template <environment Env>
bool service_calls<Env>::narrow_answer(const service_call& request, byte_buffer& result, bool is_fresh) const {
  const part_shape& mine = *own_.find(request.is, static_cast<std::uint8_t>(request.bytes.view().front()));
  const part_shape* const theirs = group_->find(mine.is, mine.number);
  if (!theirs || result.view().front() != std::byte{static_cast<std::uint8_t>(service_verdict::answered)}) return true;
  if (!conflict_between(mine.answer, theirs->answer, {}).empty()) throw undecodable_answer(request.is);
  const shape both = common_part(mine.answer, theirs->answer);
  byte_buffer shorter;
  shorter.append(result.view().first(1));
  const narrowed how = narrow(result.view().subspan(1), both, shorter);
  if (how == narrowed::unchanged) return true;
  if (!is_fresh && !is_alike(both, mine.answer)) return false;
  if (how == narrowed::invalid) throw undecodable_answer(request.is);
  result = std::move(shorter);
  return true;
}

template <environment Env>
bool service_calls<Env>::must_repeat(const service_call& request, const group_answer& answer, bool is_fresh) {
  constexpr std::byte unknown{static_cast<std::uint8_t>(service_verdict::unknown_request)};
  if (answer.ok() && !answer.result.empty() && answer.result.view().front() != unknown) return false;
  if (!is_fresh &&
      (request.is == service_part::read ? answer.ok() : answer.is_unsupported && !answer.outcome_unknown)) {
    forget_shape();
    return true;
  }
  answer.throw_if_failed();
  throw refused_call("a member does not know " + own_.title_of(request.is, request.bytes.view()) +
                     ", or refuses its value, such as one that is nested too deeply");
}

template <environment Env>
awaitable<group_answer> service_calls<Env>::call(const service_call& request, duration limit) {
  const time_point deadline = saturating_add(env_.now(), limit);
  const std::uint32_t method = request.may_be_stale ? any_shape_method : shape_method;
  // A refusal may come from an outdated shape, so the call is repeated once with a fresh one.
  for (bool is_fresh = !is_known_;; is_fresh = true, forget_shape()) {
    if (!is_known_) {
      const group_answer fetched = co_await fetch(method, deadline);
      fetched.throw_if_failed();
    }
    byte_buffer shorter;
    if (const std::string why = group_ ? fit(request, shorter) : std::string(); !why.empty()) {
      if (!is_fresh) continue;
      constexpr duration pause = std::chrono::milliseconds(200);
      const bool may_wait = waits_for_upgrade() && conflict_between(own_, *group_).empty();
      if (!may_wait || left_until(deadline) < 2 * pause) throw refused_call(why);
      typename Env::timer again(env_);
      again.expires_at(env_.now() + pause);
      const error_code ended = co_await again.wait();
      if (is_cancelled(ended)) throw system_error(ended, "raft client");
      continue;
    }
    const bytes_view sent = shorter.empty() ? request.bytes.view() : shorter.view();
    group_answer answer = co_await send(request, sent, is_fresh ? left_until(deadline) : limit);
    if (must_repeat(request, answer, is_fresh)) continue;
    if (!group_ || narrow_answer(request, answer.result, false)) co_return answer;
    forget_shape();
    (void)co_await fetch(any_shape_method, saturating_add(env_.now(), std::chrono::seconds(2)));
    if (group_) narrow_answer(request, answer.result, true);
    co_return answer;
  }
}

template <environment Env>
awaitable<void> service_calls<Env>::check_changes() {
  const group_answer fetched = co_await fetch(any_shape_method, time_point::max());
  fetched.throw_if_failed();
  const std::string conflict = group_ ? conflict_in(*own_.find(service_part::change), own_, *group_) : std::string();
  if (!conflict.empty()) throw refused_call("this program's types differ from the group's: " + conflict);
}

// --- decoding

/// Decodes a value, and ignores fields at the end of its structs that `own` lacks.
template <class T>
std::optional<T> read_known_fields(bytes_view bytes, const shape& own) {
  if (std::optional<T> value = read_value<T>(bytes)) return value;
  byte_buffer known;
  if (narrow(bytes, own, known) != narrowed::shortened) return std::nullopt;
  return read_value<T>(known.view());
}

/// Why a value_as::from() refuses a part of this value. Empty: none does.
template <class T>
std::string refusal_of(bytes_view bytes) {
  std::string refusal;
  (void)lockstep::detail::read_within<T>(bytes, lockstep::detail::any_levels, &refusal);
  return refusal;
}

struct rejection_view {
  bool has_reason = false;
  bytes_view reason;
  std::string_view text;
};

/// Views into `result`; nullopt unless it is a rejection.
inline std::optional<rejection_view> read_rejection(bytes_view result) {
  field_reader from(result);
  if (from.number<std::uint8_t>() != static_cast<std::uint8_t>(service_verdict::rejected)) return std::nullopt;
  rejection_view found;
  found.has_reason = from.number<std::uint8_t>() != 0;
  found.reason = as_bytes(from.text());
  found.text = as_text(from.rest());
  return found;
}

/// Throws the rejection in a result, if it is one.
template <class State>
void throw_if_rejected(bytes_view result, [[maybe_unused]] const service_shape& own) {
  const std::optional<rejection_view> found = read_rejection(result);
  if (!found) return;
  const std::string text(found->text);
  if constexpr (requires { typename State::rejection; }) {
    using type = typename State::rejection;
    std::optional<type> decoded = read_known_fields<type>(found->reason, own.find(service_part::rejection)->value);
    if (found->has_reason && decoded) throw rejected_for<type>(std::move(*decoded), text);
  }
  throw rejected(text);
}

}  // namespace lockstep::replicated::detail

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<std::shared_ptr<lockstep::replicated::detail::service_calls<Env>>> =
    true;
