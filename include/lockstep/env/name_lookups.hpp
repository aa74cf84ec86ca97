// name_lookups: resolves host names concurrently, so that a lookup that hangs does not delay the others.
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/ip/tcp.hpp)
#include LOCKSTEP_ASIO(asio/steady_timer.hpp)

#include <algorithm>
#include <csignal>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <new>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace lockstep::real {

/// Resolves host names concurrently, so that a lookup that hangs does not delay the others.
/// Runs getaddrinfo, which can take many seconds and cannot be cancelled, on short-lived threads. (Asio uses one thread
/// for all names of an io_context.) Concurrent requests for a name share one lookup. The destructor does not wait for
/// pending lookups.
/// Thread safety: none; use it on its executor only.
class name_lookups {
 public:
  /// One resolution, shared by all callers that asked for the same name.
  struct lookup {
    /// Starts nothing; see name_lookups::begin().
    lookup(std::string name, std::uint16_t number) : host(std::move(name)), port(number) {}
    const std::string host;
    const std::uint16_t port;
    bool done = false;  ///< once true, `error` and `found` are final
    error_code error;
    std::vector<asio::ip::tcp::endpoint> found;
    std::vector<asio::ip::tcp::endpoint> earlier;  ///< the last answer for this name, even if no caller waited for it

   private:
    friend class name_lookups;
    std::vector<std::shared_ptr<asio::steady_timer>> waiting_;
  };

  /// Results are delivered on `executor`.
  explicit name_lookups(asio::any_io_executor executor);
  name_lookups(const name_lookups&) = delete;
  name_lookups& operator=(const name_lookups&) = delete;
  ~name_lookups();

  /// Starts a lookup of `host`, or joins the pending one. Cancels `waiter` when it is done, never inside this call.
  std::shared_ptr<const lookup> begin(const std::string& host, std::uint16_t port,
                                      std::shared_ptr<asio::steady_timer> waiter);

 private:
  static constexpr std::size_t most_threads = 16;
  static constexpr std::size_t most_answers = 4096;

  struct state {
    std::vector<std::shared_ptr<lookup>> under_way;  // on the executor only
    std::map<std::pair<std::string, std::uint16_t>, std::vector<asio::ip::tcp::endpoint>> answers;  // likewise

    std::mutex mutex;                // guards the members below
    asio::any_io_executor executor;  // null once the owner is destroyed
    std::deque<std::shared_ptr<lookup>> pending;
    std::size_t threads = 0;
  };

  struct result {
    error_code error;
    std::vector<asio::ip::tcp::endpoint> found;
  };

  void start(const std::shared_ptr<lookup>& added);
  static void remember(state& in, const lookup& ended);
  static void work(std::shared_ptr<state> of);
  static result look_up(const std::string& host, std::uint16_t port) noexcept;

  // The caller holds the mutex, which keeps the executor valid.
  static void post_result(const std::shared_ptr<state>& of, const std::shared_ptr<lookup>& ended, result answer);

  std::shared_ptr<state> state_;
};

}  // namespace lockstep::real

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/name_lookups_impl.hpp"
#endif
