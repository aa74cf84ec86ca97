// The function bodies of lockstep/env/real.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/os/files.hpp"
#include "lockstep/base/paths.hpp"
#include "lockstep/env/detail/posix_file_impl.hpp"
#include "lockstep/env/detail/socket_impl.hpp"
#include "lockstep/env/real.hpp"

#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/post.hpp)
#include LOCKSTEP_ASIO(asio/thread_pool.hpp)

#include <cstdlib>
#include <memory>
#include <string_view>
#include <typeinfo>

#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

namespace lockstep::real {

LOCKSTEP_DECL env::env(asio::any_io_executor executor, env_options options)
    : executor_(std::move(executor)),
      disk_(options.disk_threads),
      names_(executor_),
      random_state_(options.seed),
      encryption_(std::move(options.encryption)) {
  if (random_state_ == 0 && ::getentropy(&random_state_, sizeof random_state_) != 0) {
    throw system_error(os_error(errno), "getentropy");
  }
}

LOCKSTEP_DECL env::~env() = default;

// A handler that runs while this one waits proves that the executor is concurrent. An idle thread needs microseconds
// for that. A change of the thread is more suspicious than the first call, and gets more time.
LOCKSTEP_DECL void env::check_thread() const noexcept {
  constexpr unsigned most_checks = 4;  // a program may pass its io_context from thread to thread
  using plain = asio::io_context::executor_type;
  using pooled = asio::thread_pool::executor_type;
  const bool is_plain = executor_.target_type() == typeid(plain);
  if ((!is_plain && executor_.target_type() != typeid(pooled)) || thread_checks_ >= most_checks) {
    return checked_thread_.store(this);
  }
  const bool is_inside = is_plain ? executor_.target<plain>()->running_in_this_thread()
                                  : executor_.target<pooled>()->running_in_this_thread();
  if (!is_inside) return;
  checked_thread_ = &thread_mark;
  const auto has_run = std::make_shared<std::atomic<bool>>(false);
  asio::post(executor_, [has_run] { *has_run = true; });
  for (int naps = thread_checks_++ == 0 ? 2 : 100; naps != 0 && !*has_run; --naps) ::usleep(200);
  if (!*has_run) return;
  std::fputs(
      "lockstep: several threads run the executor of a real::env; give it a strand: "
      "real::env env(asio::make_strand(io))\n",
      stderr);
  std::abort();
}

LOCKSTEP_DECL acceptor env::listen(const address& endpoint, error_code& ec) {
  acceptor listening = acceptor::listen(executor_, endpoint, ec);
  if (encryption_) listening.encrypt(encryption_);
  return listening;
}

LOCKSTEP_DECL void env::rename(const std::string& old_path, const std::string& new_path, error_code& ec) {
  detail::descriptor replaced = reclaimer_.hold(new_path);
  ec = std::rename(old_path.c_str(), new_path.c_str()) == 0 ? error_code() : detail::last_error();
  reclaimer_.reclaim(std::move(replaced), new_path);
}

LOCKSTEP_DECL void env::remove_file(const std::string& path, content is, error_code& ec) {
  detail::descriptor removed = reclaimer_.hold(path);
  ec = std::remove(path.c_str()) == 0 ? error_code() : detail::last_error();
  reclaimer_.reclaim(std::move(removed), path, is);
}

// These three do without <filesystem>, which would cost each header-only file half a second.

LOCKSTEP_DECL std::optional<std::uint64_t> env::free_space(const std::string& path) noexcept {
  return detail::os::free_space(path.c_str());
}

LOCKSTEP_DECL std::string env::absolute(const std::string& path) const {
  if (path.empty() || path.front() == '/') return path;
  const std::unique_ptr<char, void (*)(void*)> working(::getcwd(nullptr, 0), std::free);
  if (!working) return path;
  return file_paths::join(std::string_view(working.get()) == "/" ? "" : working.get(), path);
}

LOCKSTEP_DECL void env::create_directory(const std::string& path, error_code& ec) {
  ec = ::mkdir(path.c_str(), 0777) == 0 ? error_code() : generic_error(static_cast<std::errc>(errno));
  struct stat found {};
  if (ec == std::errc::file_exists && ::stat(path.c_str(), &found) == 0 && S_ISDIR(found.st_mode)) ec.clear();
}

LOCKSTEP_DECL std::vector<std::string> env::list(const std::string& path, error_code& ec) {
  std::vector<std::string> names;
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(::opendir(path.c_str()), ::closedir);
  while (directory) {
    errno = 0;
    const dirent* const entry = ::readdir(directory.get());
    if (!entry) break;
    const std::string_view name = entry->d_name;
    if (name != "." && name != "..") names.emplace_back(name);
  }
  ec = errno == 0 ? error_code() : generic_error(static_cast<std::errc>(errno));
  return names;
}

LOCKSTEP_DECL awaitable<error_code> env::sync_directory(const std::string& path, sync_on thread) {
  const detail::directory_sync sync{path};
  const auto began = detail::space_reclaimer::clock::now();
  error_code ec;
  if (thread == sync_on::caller) {
    ec = sync();
  } else {
    ec = co_await detail::run_on_disk_thread(executor_, disk_, sync);
  }
  if (!ec) reclaimer_.on_directory_synced(path, began);
  co_return ec;
}

LOCKSTEP_DECL timer::timer(env& owner) : timer_(owner.get_executor()) {}

LOCKSTEP_DECL void timer::expires_at(time_point deadline) { timer_.expires_at(deadline); }

LOCKSTEP_DECL void timer::expires_after(duration delay) { timer_.expires_after(delay); }

LOCKSTEP_DECL void timer::cancel() { timer_.cancel(); }

LOCKSTEP_DECL awaitable<error_code> timer::wait() {
  error_code ec;
  co_await timer_.async_wait(asio::redirect_error(use_awaitable, ec));
  co_return ec;
}

// --- connecting

namespace detail {

using stream_endpoint = asio::generic::stream_protocol::endpoint;

// Shared with handlers that may still be queued when connect() returns.
struct connecting {
  explicit connecting(const asio::any_io_executor& executor) : socket(executor), limit(executor) {}
  generic_socket socket;
  std::shared_ptr<encrypted_socket> encrypted;  // owns the socket during the handshake
  asio::steady_timer limit;
  unsigned step = 0;
  bool expired = false;

  // Aborts the current step at `when`, unless the next step has begun by then.
  static void expire_at(const std::shared_ptr<connecting>& attempt, time_point when) {
    attempt->expired = false;
    attempt->limit.expires_at(when);
    attempt->limit.async_wait([attempt, step = ++attempt->step](error_code ec) {
      if (ec || step != attempt->step) return;
      attempt->expired = true;
      error_code ignored;
      (attempt->encrypted ? attempt->encrypted->socket() : attempt->socket).close(ignored);
    });
  }

  static awaitable<error_code> connect(std::shared_ptr<connecting> attempt, stream_endpoint to, time_point until) {
    error_code ec;
    attempt->socket.close(ec);
    attempt->socket.open(to.protocol(), ec);
    if (ec) co_return ec;
    close_on_exec(attempt->socket.native_handle());
    expire_at(attempt, until);
    co_await attempt->socket.async_connect(to, asio::redirect_error(use_awaitable, ec));
    if (attempt->expired) co_return errc::timed_out;
    if (ec || to.protocol().family() != AF_UNIX) co_return ec;
    // If the listener's queue is full, Asio before 1.22.2 reports this error, but later versions report success.
    error_code not_connected;
    (void)attempt->socket.remote_endpoint(not_connected);
    if (not_connected) ec = asio::error::no_buffer_space;
    co_return ec;
  }
};

struct stop_on_exit {
  std::shared_ptr<connecting> attempt;
  explicit stop_on_exit(std::shared_ptr<connecting> of) : attempt(std::move(of)) {}
  stop_on_exit(const stop_on_exit&) = delete;
  ~stop_on_exit() { attempt->limit.cancel(); }
};

// A name server that is slower than the timeout fails only the attempts before its first answer.
inline awaitable<std::vector<stream_endpoint>> addresses_of(const address& name, name_lookups& names,
                                                            const asio::any_io_executor& executor, duration timeout) {
  const auto limit = std::make_shared<asio::steady_timer>(executor);
  const auto lookup = names.begin(name.host, name.port, limit);
  limit->expires_at(saturating_add(std::chrono::steady_clock::now(), lookup->earlier.empty() ? timeout : timeout / 2));
  error_code ec;
  co_await limit->async_wait(asio::redirect_error(use_awaitable, ec));
  if (lookup->done) ec = lookup->error;
  const std::string failure = "cannot connect to " + name.to_string();
  if (ec) throw system_error(ec, failure);
  const auto& found = lookup->done ? lookup->found : lookup->earlier;
  if (found.empty()) throw system_error(errc::slow_lookup, failure);
  co_return std::vector<stream_endpoint>(found.begin(), found.end());
}

inline constexpr duration least_share = std::chrono::milliseconds(250);

// If there is no time to try every address, starts at a random one, so that later attempts reach all of them.
inline void rotate_if_too_many(std::vector<stream_endpoint>& candidates, duration timeout, env& source) {
  if (candidates.size() <= static_cast<std::size_t>(std::max(timeout / least_share, duration::rep{1}))) return;
  const std::uint64_t first = source.random() % candidates.size();
  std::rotate(candidates.begin(), candidates.begin() + static_cast<std::ptrdiff_t>(first), candidates.end());
}

}  // namespace detail

LOCKSTEP_DECL awaitable<env::stream> env::connect(address destination, duration timeout, duration handshake_timeout) {
  const auto attempt = std::make_shared<detail::connecting>(executor_);
  const detail::stop_on_exit stop(attempt);

  error_code ec;
  std::vector<detail::stream_endpoint> candidates;
  if (destination.is_unix()) {
    const auto endpoint = detail::unix_endpoint(destination.path, ec);
    if (!ec) candidates.push_back(endpoint);
  } else if (const auto ip = asio::ip::make_address(destination.host, ec); !ec) {
    candidates.emplace_back(asio::ip::tcp::endpoint(ip, destination.port));
  } else {
    candidates = co_await detail::addresses_of(destination, names_, executor_, timeout);
    detail::rotate_if_too_many(candidates, timeout, *this);
  }
  const time_point deadline = saturating_add(now(), timeout);
  for (std::size_t left = candidates.size(); left > 0; --left) {
    const duration share = std::max((deadline - now()) / static_cast<duration::rep>(left), detail::least_share);
    const time_point until = std::min(saturating_add(now(), share), deadline);
    ec = co_await detail::connecting::connect(attempt, candidates[candidates.size() - left], until);
    if (!ec || is_cancelled(ec) || now() >= deadline) break;
  }
  if (ec) throw system_error(ec, "cannot connect to " + destination.to_string());
  stream connected(std::move(attempt->socket));
  if (!encryption_) co_return std::move(connected);
  connected.encrypt(*encryption_, encryption::side::client);
  // The peer has answered, so the time starts anew. At its end, closing the socket aborts the handshake.
  attempt->encrypted = connected.encrypted();
  detail::connecting::expire_at(attempt, saturating_add(now(), handshake_timeout));
  std::exception_ptr failure;
  try {
    co_await connected.shake_hands();
  } catch (const system_error&) {
    failure = std::current_exception();
  }
  if (attempt->expired) throw system_error(errc::timed_out, "cannot connect to " + destination.to_string());
  if (failure) std::rethrow_exception(failure);
  co_return std::move(connected);
}

}  // namespace lockstep::real
