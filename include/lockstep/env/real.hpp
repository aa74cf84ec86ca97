// real::env: the environment on Asio sockets and timers, POSIX files and the system's randomness.
#pragma once

#include "lockstep/base/detail/os/process.hpp"
#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/random.hpp"
#include "lockstep/env/descriptors.hpp"
#include "lockstep/env/disk_threads.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/env/name_lookups.hpp"
#include "lockstep/env/posix_file.hpp"
#include "lockstep/env/socket.hpp"
#include "lockstep/env/space_reclaimer.hpp"

#include <sys/random.h>
#include <ctime>
#include LOCKSTEP_ASIO(asio/ip/tcp.hpp)
#include LOCKSTEP_ASIO(asio/local/stream_protocol.hpp)
#include LOCKSTEP_ASIO(asio/steady_timer.hpp)

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <memory>

namespace lockstep::real {

/// Sets the disk threads, the random seed and the encryption of a real::env.
struct env_options {
  std::size_t disk_threads = 1;  ///< threads for blocking disk calls; use at least one for each busy log
  std::uint64_t seed = 0;        ///< seeds random(); 0 takes a seed from the system
  /// Encrypts all connections; see lockstep/tls.hpp. Null leaves them unencrypted.
  std::shared_ptr<real::encryption> encryption = nullptr;
};

/// One-shot timer, see environment_timer.
class timer;

/// The clock, network, disk and randomness of a real program. Every block takes one.
///
/// One env serves the nodes that run on one executor. Declare it after the io_context and before the blocks.
/// If several threads run the io_context, the executor must be a strand: see docs/embedding.md.
///
/// See the concept `environment`. Thread safety: none; everything on its executor (the disk threads are its own).
class env {
 public:
  using stream = real::stream;
  using acceptor = real::acceptor;
  using timer = real::timer;
  using file = real::file;
  using mapping = real::mapping;
  using file_lock = real::file_lock;

  /// The executor's context must outlive the environment. The disk threads start with their first job.
  explicit env(asio::any_io_executor executor, env_options options = {});
  env(const env&) = delete;
  env& operator=(const env&) = delete;
  ~env();

  /// The executor on which all blocks of this environment run.
  [[nodiscard]] const asio::any_io_executor& get_executor() const noexcept { return executor_; }
  /// Blocks call it in nearly every operation, so it also aborts if several threads run the executor without a strand.
  [[nodiscard]] time_point now() const noexcept {
    const void* const checked = checked_thread_.load(std::memory_order_relaxed);
    if (checked != &thread_mark && checked != this) check_thread();
    return std::chrono::steady_clock::now();
  }
  /// A clock that costs a fraction of now(), and advances in steps of a few milliseconds. Compare it only with itself.
  [[nodiscard]] time_point coarse_now() const noexcept {
    timespec read{};
    (void)::clock_gettime(detail::os::coarse_clock, &read);
    return time_point(std::chrono::seconds(read.tv_sec) + duration(read.tv_nsec));
  }
  /// How long the machine has been suspended while now() stood still. Only differences are meaningful.
  [[nodiscard]] static duration time_suspended() noexcept { return duration(detail::os::uncounted_sleep_ns()); }
  /// The system's wall clock, which may jump. Use now() for timeouts.
  [[nodiscard]] wall_time wall_now() const noexcept { return std::chrono::system_clock::now(); }

  /// Returns 64 uniform bits from env_options::seed. Do not use them for secrets.
  std::uint64_t random() noexcept { return splitmix64(random_state_); }

  /// Tries the addresses of a name in turn. Each gets its share of the timeout, at least 250 ms.
  /// The lookup before that has the timeout too. After half of it, the last answer for that name serves, if any.
  /// With encryption, it also completes the TLS handshake, for which the timeout starts anew.
  awaitable<stream> connect(address destination, duration timeout) {
    return connect(std::move(destination), timeout, timeout);
  }
  /// The same, with a separate timeout for the TLS handshake.
  awaitable<stream> connect(address destination, duration timeout, duration handshake_timeout);

  /// Binds `endpoint` and starts listening. With port 0, acceptor::local_address() gives the chosen port.
  /// A host name is looked up once, which blocks. The socket gets the first of its addresses that this machine has:
  /// IPv4 before IPv6, and a loopback address only if the name has no other.
  acceptor listen(const address& endpoint, error_code& ec);

  /// Returns env_options::encryption; null if connections are unencrypted.
  [[nodiscard]] const std::shared_ptr<encryption>& encrypted_by() const noexcept { return encryption_; }

  /// Opens or creates a file, as `mode` says. A new name is durable only after sync_directory().
  file open(const std::string& path, open_mode mode, error_code& ec) {
    file opened = file::open(path, mode, executor_, disk_, ec);
    opened.reader_ = &reader_;
    return opened;
  }

  /// Replaces `new_path` atomically if it exists. The space of a large replaced file is freed later, in the background.
  void rename(const std::string& old_path, const std::string& new_path, error_code& ec);
  /// Removes a file's name. The space of a large file is freed later, in the background.
  void remove(const std::string& path, error_code& ec) { remove_file(path, content::on_disk, ec); }
  /// Like remove(), for a file that was not synced: freeing its space does not write its content to the disk.
  void discard(const std::string& path, error_code& ec) { remove_file(path, content::unsynced, ec); }

  /// Returns `path` unchanged if the working directory no longer exists.
  [[nodiscard]] std::string absolute(const std::string& path) const;
  /// The space that this process may still use on the file system of `path`; empty after an error.
  [[nodiscard]] static std::optional<std::uint64_t> free_space(const std::string& path) noexcept;
  /// Creates one directory, whose parent must exist. An existing directory is no error.
  void create_directory(const std::string& path, error_code& ec);
  /// Returns the names of a directory's entries, without their path, in no particular order.
  std::vector<std::string> list(const std::string& path, error_code& ec);
  /// Makes the creations, renames and removals in a directory durable. Not cancellable.
  awaitable<error_code> sync_directory(const std::string& path, sync_on thread);

  /// Locks `path` exclusively, without waiting. Reports errc::log_locked if the lock is taken.
  file_lock lock(const std::string& path, error_code& ec) { return file_lock::acquire(path, ec); }

  /// Whether the process can open `count` more files and connections now.
  [[nodiscard]] static bool descriptors_left(std::size_t count) noexcept { return real::descriptors_left(count); }
  /// How many files and connections the process may have open at once (`ulimit -n`).
  [[nodiscard]] static std::size_t descriptor_limit() noexcept { return real::descriptor_limit(); }

 private:
  using content = detail::space_reclaimer::content;

  void check_thread() const noexcept;
  void remove_file(const std::string& path, content is, error_code& ec);

  LOCKSTEP_PROCESS_WIDE static inline thread_local const char thread_mark = 0;

  asio::any_io_executor executor_;
  mutable std::atomic<const void*> checked_thread_ = nullptr;  // its thread_mark; `this`: no check is left to make
  mutable std::atomic<unsigned> thread_checks_ = 0;
  disk_threads disk_;
  disk_threads reader_{1};  // reads of old records and syncs must not wait for each other
  name_lookups names_;
  detail::space_reclaimer reclaimer_;
  std::uint64_t random_state_;
  std::shared_ptr<encryption> encryption_;
};

/// A one-shot timer on the clock of env::now(); see environment_timer.
class timer {
 public:
  /// Set an expiry before the first wait(). The timer completes on the executor of `owner`.
  explicit timer(env& owner);
  /// Sets the expiry. A pending wait() ends with operation_aborted.
  void expires_at(time_point deadline);
  /// Like expires_at(), counted from now.
  void expires_after(duration delay);
  /// Ends a pending wait() with operation_aborted.
  void cancel();
  /// Waits for the expiry. @return operation_aborted if the timer was cancelled or set again meanwhile.
  awaitable<error_code> wait();

 private:
  asio::steady_timer timer_;
};

}  // namespace lockstep::real

static_assert(lockstep::environment<lockstep::real::env>);

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/real_impl.hpp"
#endif
