// sim::env: the simulated environment. Its results depend only on the seed.
#pragma once

#include "lockstep/async/detail/held_handler.hpp"
#include "lockstep/sim/detail/disk_handles.hpp"
#include "lockstep/sim/node.hpp"

#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim {

/// The monotonic time at which each incarnation starts.
inline constexpr std::chrono::hours monotonic_begin{1};
/// The wall-clock time at which the world starts.
inline constexpr std::chrono::hours wall_begin{24 * 365 * 50};

/// The simulated counterpart of real::env; see the concept `environment`. Its results depend only on the seed.
///
/// Each incarnation of a node's program gets its own (node.hpp). The executor, timers, connections and files honour
/// cancellation as the real ones do. After a crash, calls do nothing and fail with crashed_error().
class env {
 public:
  static constexpr bool is_simulated = true;

  using stream = sim::stream;
  using acceptor = sim::acceptor;

  class timer;
  class file;
  using mapping = detail::disk_mapping;
  using file_lock = detail::disk_lock;

  /// node::start() makes one for each incarnation.
  env(process& owner, node& host, random_stream random);
  env(const env&) = delete;
  env& operator=(const env&) = delete;

  /// The executor on which all blocks of this environment run.
  [[nodiscard]] const asio::any_io_executor& get_executor() const noexcept { return executor_; }
  /// The node's virtual monotonic clock. It starts anew with each incarnation, and may drift.
  [[nodiscard]] time_point now() const noexcept { return local_time(elapsed()); }
  /// The node's virtual wall clock, which a clock fault may move in either direction.
  [[nodiscard]] wall_time wall_now() const noexcept;
  /// Returns 64 uniform bits that are the same in every run of this seed.
  std::uint64_t random() noexcept { return random_(); }

  /// Connects to a node by its name or IP address. @throws system_error, with errc::timed_out after `timeout`.
  awaitable<stream> connect(address destination, duration timeout);
  /// Binds `endpoint` and starts listening. With port 0, acceptor::local_address() gives the chosen port.
  acceptor listen(const address& endpoint, error_code& ec);

  /// Opens or creates a file, as `mode` says. A new name is durable only after sync_directory().
  file open(const std::string& path, open_mode mode, error_code& ec);
  /// Replaces `new_path` if it exists. A power loss before sync_directory() may undo that.
  void rename(const std::string& old_path, const std::string& new_path, error_code& ec);
  /// Removes a file's name. A power loss before sync_directory() may bring it back.
  void remove(const std::string& path, error_code& ec);
  /// Creates one directory, whose parent must exist. An existing directory is no error.
  void create_directory(const std::string& path, error_code& ec);
  /// Returns the names of a directory's entries, without their path, in no particular order.
  std::vector<std::string> list(const std::string& path, error_code& ec);
  /// Makes the creations, renames and removals in a directory durable. Not cancellable.
  awaitable<error_code> sync_directory(std::string path, sync_on thread);
  /// Locks `path` exclusively, without waiting. Reports errc::log_locked if the lock is taken.
  file_lock lock(const std::string& path, error_code& ec);
  /// The unused bytes of the node's disk; empty if its capacity is unlimited.
  [[nodiscard]] std::optional<std::uint64_t> free_space(const std::string& path) const;

  /// See node::certificate_has_expired.
  [[nodiscard]] std::optional<bool> certificate_has_expired() const;

  /// See node::descriptor_limit.
  [[nodiscard]] bool descriptors_left(std::size_t count) const;
  /// The value that node::descriptor_limit had when this incarnation started.
  [[nodiscard]] std::size_t descriptor_limit() const noexcept { return process_.descriptor_limit; }

  /// The node that it runs on. Meant for scenarios: a program that calls this runs only in the simulator.
  [[nodiscard]] node& on() const noexcept { return on_; }
  /// Adds a line for this node to the timeline. Meant for scenarios.
  void note(std::string text) const;

 private:
  friend class timer;
  friend class file;
  using disk_state = disk::state;

  struct sync_job;
  struct connecting;

  // Returns true and sets `ec` if the program has crashed.
  [[nodiscard]] bool dead(error_code& ec) const {
    ec = process_.dead() ? crashed_error() : error_code();
    return process_.dead();
  }

  // The world's time, plus what the running handler has computed.
  [[nodiscard]] duration elapsed() const noexcept {
    return std::max(process_.in().elapsed(), duration(process_.computes_until));
  }
  [[nodiscard]] time_point local_time(duration world_time) const noexcept;
  // The first world time at which now() is not before `local`.
  [[nodiscard]] duration world_time(time_point local) const noexcept;

  template <class Begin>
  awaitable<error_code> run_sync(sync_on where, Begin begin);

  process& process_;
  node& on_;
  std::shared_ptr<disk_state> disk_;
  asio::any_io_executor executor_;
  random_stream random_;
  const duration started_at_;
  const std::int64_t drift_ppm_;
};

/// One-shot timer on the node's monotonic clock, see environment_timer.
class env::timer {
 public:
  /// Set an expiry before the first wait(). The timer completes on the executor of `owner`.
  explicit timer(env& owner) : env_(owner), waiting_(owner.executor_) {}
  timer(const timer&) = delete;
  timer& operator=(const timer&) = delete;
  ~timer() {
    if (!env_.process_.dead()) world::cancel(scheduled_);
  }

  /// Sets the expiry. A pending wait() ends with operation_aborted.
  void expires_at(time_point deadline);
  /// Like expires_at(), counted from now.
  void expires_after(duration delay) { expires_at(saturating_add(env_.now(), delay)); }
  /// Ends a pending wait() with operation_aborted.
  void cancel();
  /// Waits for the expiry. @return operation_aborted if the timer was cancelled or set again meanwhile.
  awaitable<error_code> wait();

 private:
  env& env_;
  wait_list waiting_;
  time_point when_{};
  detail::event* scheduled_ = nullptr;
};

/// A file on the node's disk, see environment_file.
class env::file {
 public:
  file() = default;

  /// False for a default file, and after a failed open.
  [[nodiscard]] bool is_open() const noexcept { return file_ != nullptr; }

  /// Reads until `buffer` is full or the file ends. @return the number of bytes read.
  std::size_t pread(std::uint64_t offset, mutable_bytes buffer, error_code& ec) const;
  /// Writes all buffers to the page cache, in order. After an error, any part may have been written.
  void pwrite(std::uint64_t offset, std::span<const bytes_view> buffers, error_code& ec);
  /// Makes the file's bytes and size durable. After an error, unsynced bytes may be lost. Not cancellable.
  awaitable<error_code> datasync(sync_on thread);
  /// Writes and syncs as one job. The buffers must stay valid until it completes. Not cancellable.
  awaitable<error_code> pwrite_datasync(std::uint64_t offset, std::span<const bytes_view> buffers, sync_on thread);
  /// Lets pwrite_datasync() of whole pages be direct, if disk::allow_direct_writes() does. @return whether it is.
  bool allow_direct_writes() noexcept { return may_be_direct_ = env_->disk_->takes_direct_writes; }
  /// Cuts the file, or extends it with zeros. The new size is durable after the next datasync().
  void truncate(std::uint64_t length, error_code& ec);
  /// Reserves space, so that writes to this range cannot meet a full disk. The file's size stays the same.
  void allocate(std::uint64_t offset, std::uint64_t length, error_code& ec);
  /// The length in bytes, including unsynced writes.
  [[nodiscard]] std::uint64_t size(error_code& ec) const { return env_->dead(ec) ? 0 : file_->node->size; }
  /// Maps a range for reading. The mapping shows later writes, and must lie within the file when it is read.
  [[nodiscard]] env::mapping map(std::uint64_t offset, std::uint64_t length, error_code& ec) const;
  /// Whether `path` still names this file, and the file still starts with `beginning`.
  [[nodiscard]] bool is_at(const std::string& path, bytes_view beginning = {}) const;

 private:
  friend class env;
  env* env_ = nullptr;
  std::shared_ptr<detail::live_file> file_;
  std::string path_;
  std::shared_ptr<const char> descriptor_;
  bool writable_ = false;
  bool may_be_direct_ = false;
};

}  // namespace lockstep::sim

static_assert(lockstep::environment<lockstep::sim::env>);

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/env_impl.hpp"
#include "lockstep/sim/detail/node_impl.hpp"
#endif
