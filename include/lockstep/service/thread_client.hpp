// A client of a service for programs without coroutines.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/base/detail/os/thread.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/service/typed_client.hpp"

#include LOCKSTEP_ASIO(asio/executor_work_guard.hpp)
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <atomic>
#include <concepts>
#include <exception>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

#include <unistd.h>

namespace lockstep::replicated {

/// A client of a service for programs without coroutines. It has its own thread, and any thread may call it.
///
/// @code
///   replicated::thread_client<accounts> client(cluster);
///   const std::int64_t balance = client.apply(add{5}).get();             // blocks, or keep the future
///   client.apply(add{5}, [](std::future<std::int64_t> done) { ... });    // done.get() returns or throws at once
/// @endcode
///
/// Calls may overlap, and are then applied in any order. Their futures throw what service_client throws.
///
/// Callbacks run on the client's thread, one at a time. A callback may start calls. It must not wait for one, destroy
/// the client, or throw: as on any thread, an exception ends the process. While it runs, all other calls wait.
///
/// In a child of fork(), each call throws system_error (closed) at once, and the destructor does nothing.
///
/// Thread safety: any thread may call any function. While the destructor runs, only callbacks may.
template <class Service>
class thread_client {
  template <class Request>
  using answer_to = typename Service::template answer_to<Request>;

 public:
  /// Connects at the first call.
  /// @param environment  such as its encryption (lockstep/tls.hpp).
  /// @throws invalid_argument: no member was given.
  explicit thread_client(const cluster& group, client_options options = client_options(),
                         real::env_options environment = real::env_options())
      : parts_(std::make_unique<parts>(group, std::move(options), std::move(environment))) {}
  thread_client(const thread_client&) = delete;
  thread_client& operator=(const thread_client&) = delete;

  /// Fails the unfinished calls and watches, runs their callbacks, and ends the session, which takes at most two
  /// seconds. A call fails with operation_aborted if its outcome is unknown, and with `closed` if it was never sent.
  ~thread_client() {
    if (is_inherited()) {  // the thread does not exist here, and the parent still uses the sockets and the session
      [[maybe_unused]] const parts* const abandoned = parts_.release();
      return;  // NOLINT(clang-analyzer-cplusplus.NewDeleteLeaks)
    }
    asio::post(parts_->io, [this] {
      asio::co_spawn(parts_->io, close(), [this](const std::exception_ptr&) { parts_->io.stop(); });
    });
    parts_->thread.join();
  }

  /// Applies `request` exactly once. @param limit  how long to retry.
  template <class Request>
  std::future<answer_to<Request>> apply(Request request, duration limit = duration::max()) {
    return call<answer_to<Request>>(applying(std::move(request), limit));
  }
  /// Applies `request` exactly once, and reports the outcome on the client's thread.
  /// @param callback  is called once, with a future that is ready.
  template <class Request, std::invocable<std::future<answer_to<Request>>> Callback>
  void apply(Request request, Callback callback, duration limit = duration::max()) {
    call<answer_to<Request>>(applying(std::move(request), limit), std::move(callback));
  }

  /// A linearizable read: it sees every request that was applied before.
  template <class Request>
  std::future<answer_to<Request>> read(Request request, duration limit = duration::max()) {
    return call<answer_to<Request>>(reading(std::move(request), limit));
  }
  /// A linearizable read that calls `callback` once on the client's thread, with a future that is ready.
  template <class Request, std::invocable<std::future<answer_to<Request>>> Callback>
  void read(Request request, Callback callback, duration limit = duration::max()) {
    call<answer_to<Request>>(reading(std::move(request), limit), std::move(callback));
  }

  /// Calls `next` with a ready `std::future<watched<change>>` for each change or gap; see basic_group_client::watch().
  /// The watch ends when `next` returns false, or after a future that throws.
  template <class Callback>
  void watch(Callback next, std::string topic = {}, std::optional<index_t> last_seen = std::nullopt) {
    post([this, next = std::move(next), topic = std::move(topic), last_seen]() mutable {
      start(follow(parts_->client.watch(std::move(topic), last_seen), std::move(next)));
    });
  }

  /// Becomes ready when the current session has ended, or may have; see basic_group_client::session_lost().
  std::future<void> session_lost() {
    return call<void>([this, watched = session()] { return parts_->client.untyped().session_lost(watched); });
  }

  /// The session, as of the last call that has ended; 0 before the first apply().
  [[nodiscard]] session_id session() const noexcept { return session_; }

 private:
  template <class Request>
  auto applying(Request wanted, duration limit) {
    return [this, wanted = std::move(wanted), limit] { return parts_->client.apply(wanted, limit); };
  }
  template <class Request>
  auto reading(Request wanted, duration limit) {
    return [this, wanted = std::move(wanted), limit] { return parts_->client.read(wanted, limit); };
  }

  template <class Answer, class Begin>
  std::future<Answer> call(Begin begin) {
    std::promise<Answer> result;
    std::future<Answer> later = result.get_future();
    submit(std::move(begin), std::move(result), [] {});
    return later;
  }
  template <class Answer, class Begin, class Callback>
  void call(Begin begin, Callback done) {
    std::promise<Answer> result;
    auto then = [done = std::move(done), ready = result.get_future()]() mutable { done(std::move(ready)); };
    submit(std::move(begin), std::move(result), std::move(then));
  }
  template <class Answer, class Begin, class Then>
  void submit(Begin begin, std::promise<Answer> result, Then then) {
    post([this, begin = std::move(begin), result = std::move(result), then = std::move(then)]() mutable {
      start(finish(std::move(begin), std::move(result), std::move(then)));
    });
  }

  // A closing client cancels `calls`, which then starts nothing. A later task still runs, to report that it failed.
  void start(awaitable<void> task) {
    if (parts_->calls.cancelled()) {
      asio::co_spawn(parts_->io, std::move(task), asio::detached);
    } else {
      parts_->calls.spawn(std::move(task));
    }
  }

  template <class Answer, class Begin, class Then>
  awaitable<void> finish(Begin begin, std::promise<Answer> result, Then then) {
    try {
      throw_if_closing();
      if constexpr (std::is_void_v<Answer>) {
        co_await begin();
        session_ = parts_->client.session();
        result.set_value();
      } else {
        Answer answer = co_await begin();
        session_ = parts_->client.session();
        result.set_value(std::move(answer));
      }
    } catch (...) {
      session_ = parts_->client.session();
      result.set_exception(std::current_exception());
    }
    call_back(then);
  }

  template <class Watch, class Callback>
  awaitable<void> follow(Watch changes, Callback next) {
    using event = typename decltype(changes.next())::value_type;
    for (bool goes_on = true; goes_on;) {
      std::promise<event> result;
      try {
        throw_if_closing();
        event one = co_await changes.next();
        result.set_value(std::move(one));
      } catch (...) {
        result.set_exception(std::current_exception());
        goes_on = false;
      }
      const bool wants_more = call_back(next, result.get_future());
      goes_on = goes_on && wants_more;
    }
  }

  // Without noexcept, the coroutine would hand the exception to `calls`, which would cancel all other calls.
  template <class Callback, class... Arguments>
  static auto call_back(Callback& given, Arguments... arguments) noexcept {  // NOLINT(bugprone-exception-escape)
    return given(std::move(arguments)...);
  }

  void throw_if_closing() const {
    if (parts_->calls.cancelled()) throw system_error(errc::closed, "the client is being destroyed; nothing was sent");
  }

  awaitable<void> close() {
    parts_->calls.cancel();
    co_await parts_->calls.join();
    co_await parts_->client.close();
  }

  [[nodiscard]] bool is_inherited() const noexcept { return ::getpid() != process_; }

  template <class Work>
  void post(Work work) {
    if (is_inherited()) {
      throw system_error(errc::closed, "this thread_client belongs to the parent process: create one after fork()");
    }
    asio::post(parts_->io, std::move(work));
  }

  struct parts {
    parts(const cluster& group, client_options options, real::env_options environment)
        : env(io.get_executor(), std::move(environment)), client(env, group, std::move(options)) {}

    void run() {
      io.run();
      io.restart();
      io.poll();  // the calls that the last callbacks have started
    }

    asio::io_context io{1};
    asio::executor_work_guard<asio::io_context::executor_type> idle{io.get_executor()};
    real::env env;
    typename Service::template client<real::env> client;
    task_group calls{io.get_executor()};
    lockstep::detail::os::thread thread{[this] { run(); }};  // last: it uses all the others
  };

  const pid_t process_ = ::getpid();
  std::atomic<session_id> session_ = 0;
  std::unique_ptr<parts> parts_;
};

}  // namespace lockstep::replicated
