// rpc_method: a method's number with the types of its arguments and result, which both sides share.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/rpc/status.hpp"

#include <optional>
#include <string>
#include <utility>

namespace lockstep {

/// The arguments or the result of a method that has none.
struct rpc_nothing {};

/// A method with one result.
///
/// @code
/// constexpr lockstep::rpc_method<reading, std::uint64_t> report{1};
/// service.on(report, [&](reading got) -> awaitable<std::uint64_t> { co_return store(got); });
/// const auto number = co_await client.call(report, measured, 5s);
/// std::cout << number.value();   // throws if the call failed
/// @endcode
///
/// The bytes are those of write_value() (base/values.hpp), so either side may use the bare number instead. Bytes that
/// do not decode end the call or the stream with errc::remote_failure.
template <class Arguments, class Result = rpc_nothing>
struct rpc_method {
  std::uint32_t number;
};

/// A method that answers with any number of items.
template <class Arguments, class Item>
struct rpc_stream_method {
  std::uint32_t number;
};

/// The status of a call, and its result if it is ok().
template <class Result>
class rpc_result : public rpc_status {
 public:
  /// A failed result with errc::closed.
  rpc_result() : rpc_status(errc::closed) {}  // asio::co_spawn() needs it
  /// A result without a value. `failed` must not be ok().
  explicit rpc_result(rpc_status failed) : rpc_status(std::move(failed)) {}
  /// A result that is ok() and holds a value.
  rpc_result(std::in_place_t /*succeeded*/, Result got) : value_(std::move(got)) {}

  /// @throws system_error unless ok().
  [[nodiscard]] const Result& value() const& {
    throw_if_failed();
    return value_.value();
  }
  /// Moves the result out. @throws system_error unless ok().
  [[nodiscard]] Result value() && {
    throw_if_failed();
    return std::move(value_.value());
  }

 private:
  std::optional<Result> value_;
};

namespace detail {

inline std::string undecodable_rpc(const char* what, std::uint32_t method) {
  return "cannot decode " + std::string(what) + " of method " + std::to_string(method) +
         ": the sender uses another type, or a later version of it";
}

}  // namespace detail

/// The reading end of an rpc_stream_method. See basic_rpc_stream, which `Stream` is.
template <class Item, class Stream>
class rpc_reader {
 public:
  /// Use basic_rpc_peer::open_stream(). `method` appears only in error texts.
  rpc_reader(Stream items, std::uint32_t method) : items_(std::move(items)), method_(method) {}

  /// @return nothing once the stream has ended; status() then gives the reason.
  awaitable<std::optional<Item>> next(duration idle_timeout = duration(0)) {
    if (!undecodable_.ok()) co_return std::nullopt;
    const std::optional<bytes_view> bytes = co_await items_.next(idle_timeout);
    if (!bytes) co_return std::nullopt;
    std::optional<Item> item = read_value<Item>(*bytes);
    if (!item) {
      undecodable_ = rpc_status(errc::remote_failure, 0, detail::undecodable_rpc("an item", method_));
      items_.cancel();
    }
    co_return item;
  }
  /// How the stream ended; ok while it is open. An item that does not decode gives errc::remote_failure.
  [[nodiscard]] const rpc_status& status() const noexcept { return undecodable_.ok() ? items_.status() : undecodable_; }
  /// Cancels the stream's handler. Items that have already arrived can still be read.
  void cancel() noexcept { items_.cancel(); }

 private:
  Stream items_;
  std::uint32_t method_;
  rpc_status undecodable_;
};

// --- implementation

namespace detail {

// The typed calls are no coroutines, and encode at once: a spawned call must not refer to its caller's arguments.
template <class Result, class Caller, class... Options>
awaitable<rpc_result<Result>> call_typed(Caller& over, std::uint32_t method, byte_buffer arguments,
                                         Options... options) {
  byte_buffer bytes;
  rpc_status ended = co_await over.call(method, arguments.view(), bytes, options...);
  if (!ended.ok()) co_return rpc_result<Result>(std::move(ended));
  std::optional<Result> got = read_value<Result>(bytes.view());
  if (!got) co_return rpc_result<Result>(rpc_status(errc::remote_failure, 0, undecodable_rpc("the result", method)));
  co_return rpc_result<Result>(std::in_place, std::move(*got));
}

template <class Item, class Peer>
awaitable<rpc_reader<Item, typename Peer::stream_type>> open_typed_stream(Peer& over, std::uint32_t method,
                                                                          byte_buffer arguments, duration timeout) {
  typename Peer::stream_type items = co_await over.open_stream(method, arguments.view(), timeout);
  co_return rpc_reader<Item, typename Peer::stream_type>(std::move(items), method);
}

}  // namespace detail
}  // namespace lockstep
