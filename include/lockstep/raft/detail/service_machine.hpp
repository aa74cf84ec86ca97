// typed_machine: decodes a service's requests, passes them to its state, and encodes the answers and snapshots.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/raft/service_context.hpp"
#include "lockstep/raft/state_machine.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <optional>
#include <system_error>
#include <type_traits>
#include <utility>

namespace lockstep::raft::detail {

template <class State>
concept publishes = requires {
  typename State::change;
};

template <class State>
struct publisher_of {  // for a state that publishes nothing
  explicit publisher_of(change_feed&) noexcept {}
};
template <publishes State>
struct publisher_of<State> : publisher<typename State::change> {
  using publisher<typename State::change>::publisher;
};

template <class State, class Request>
concept applies_silently = requires(State& state, const Request& request, const context& now) {
  state.apply(request, now);
};
template <class State, class Request>
concept applies_and_publishes = requires(State& state, const Request& request, const context& now,
                                         publisher_of<State>& out) {
  state.apply(request, now, out);
};
template <class State, class Request>
concept applies = applies_silently<State, Request> || applies_and_publishes<State, Request>;

template <class State, class Request>
decltype(auto) apply_to(State& state, const Request& request, const context& now, publisher_of<State>& out) {
  if constexpr (applies_and_publishes<State, Request>) {
    return state.apply(request, now, out);
  } else {
    return state.apply(request, now);
  }
}

template <class State, class Request>
concept reads = requires(const State& state, const Request& request) {
  state.read(request);
};

template <class State>
concept has_snapshots = requires(State& state, snapshot_sink& to, snapshot_source& from) {
  { state.snapshot(to) } -> std::same_as<awaitable<void>>;
  { state.restore(from) } -> std::same_as<awaitable<void>>;
};

template <class Request, class... Requests>
constexpr std::uint8_t number_of() {
  static_assert((std::is_same_v<Request, Requests> || ...), "this request is not one of the service's");
  std::size_t number = 0;
  (void)((std::is_same_v<Request, Requests> || (++number, false)) || ...);
  return static_cast<std::uint8_t>(number);
}

/// The first byte of an answer.
enum class service_verdict : std::uint8_t { answered = 0, unknown_request = 1 };

/// Adapts a state and its requests to the state_machine concept.
/// A command is `| request type u8 | request |`, and its result is `| verdict u8 | answer |`.
template <class State, class... Requests>
class typed_machine {
 public:
  static_assert(sizeof...(Requests) <= 255);
  static_assert(
      ((applies<State, Requests> || reads<State, Requests>)&&...),
      "the state has no apply(const Request&, const raft::context&) and no read(const Request&) const for one of "
      "the requests");

  void apply(const entry& next, byte_buffer& result) {
    const context now{next.session, to_log_time(next), next.at};
    (void)(try_apply<Requests>(next.payload, now, result) || ... || unknown(result));
  }
  void read(bytes_view query, byte_buffer& result) {
    (void)(try_read<Requests>(query, result) || ... || unknown(result));
  }
  void session_ended(session_id gone, const entry& by) {
    const context now{gone, to_log_time(by), by.at};
    if constexpr (requires { state_.session_ended(gone, now, out_); }) {
      state_.session_ended(gone, now, out_);
    } else if constexpr (requires { state_.session_ended(gone, now); }) {
      state_.session_ended(gone, now);
    }
  }
  [[nodiscard]] change_feed& changes() noexcept requires publishes<State> { return feed_; }

  awaitable<void> snapshot(snapshot_sink& to) {
    if constexpr (has_snapshots<State>) {
      co_await state_.snapshot(to);
    } else {
      byte_buffer bytes;
      write_value(bytes, state_);  // before the first suspension, so that the snapshot is consistent
      for (bytes_view rest = bytes.view(); !rest.empty();) {
        const bytes_view piece = rest.first(std::min(rest.size(), snapshot_piece));
        co_await to.write(piece);
        rest = rest.subspan(piece.size());
      }
    }
  }
  awaitable<void> restore(snapshot_source& from) {
    if constexpr (has_snapshots<State>) {
      co_await state_.restore(from);
    } else {
      byte_buffer bytes;
      for (std::size_t count = 1; count != 0;) {
        const std::size_t before = bytes.size();
        const mutable_bytes room(bytes.extend(snapshot_piece), snapshot_piece);
        count = co_await from.read(room);
        bytes.resize(before + count);
      }
      std::optional<State> read = read_value<State>(bytes.view());
      if (!read) throw std::system_error(errc::malformed, "cannot decode the snapshot of a service's state");
      state_ = std::move(*read);
    }
  }

  [[nodiscard]] const State& state() const noexcept { return state_; }

 private:
  static constexpr std::size_t snapshot_piece = std::size_t{64} << 10;

  static log_time to_log_time(const entry& by) noexcept {
    return log_time(std::chrono::nanoseconds(static_cast<std::chrono::nanoseconds::rep>(by.time_ns)));
  }
  static bool unknown(byte_buffer& to) {
    write_value(to, service_verdict::unknown_request);
    return true;
  }

  /// @return nothing unless `asked` is a Request.
  template <class Request>
  static std::optional<Request> decode(bytes_view asked) {
    constexpr std::byte number{number_of<Request, Requests...>()};
    if (asked.empty() || asked.front() != number) return std::nullopt;
    return read_value<Request>(asked.subspan(1));
  }

  /// @return whether `asked` was a Request.
  template <class Request>
  bool try_apply(bytes_view asked, const context& now, byte_buffer& to) {
    if constexpr (applies<State, Request>) {
      const std::optional<Request> request = decode<Request>(asked);
      if (!request) return false;
      write_value(to, service_verdict::answered);
      if constexpr (std::is_void_v<decltype(apply_to(state_, *request, now, out_))>) {
        apply_to(state_, *request, now, out_);
      } else {
        write_value(to, apply_to(state_, *request, now, out_));
      }
      return true;
    }
    return false;
  }
  template <class Request>
  bool try_read(bytes_view asked, byte_buffer& to) const {
    if constexpr (reads<State, Request>) {
      const std::optional<Request> request = decode<Request>(asked);
      if (!request) return false;
      write_value(to, service_verdict::answered);
      write_value(to, state_.read(*request));
      return true;
    }
    return false;
  }

  State state_;
  change_feed feed_;
  publisher_of<State> out_{feed_};
};

}  // namespace lockstep::raft::detail
