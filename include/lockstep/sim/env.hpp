// [building material] sim::env: the simulated environment. Its results depend only on the seed.
//
// Each incarnation of a node's program gets its own (node.hpp). The executor, timers, connections and files honour
// cancellation as the real ones do. After a crash, calls do nothing and fail with crashed_error().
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

/// See the top of this file and the concept `environment`.
class env {
 public:
  static constexpr bool is_simulated = true;

  using stream = sim::stream;
  using acceptor = sim::acceptor;

  class timer;
  class file;
  using mapping = detail::disk_mapping;
  using file_lock = detail::disk_lock;

  env(process& owner, node& on, random_stream random);
  env(const env&) = delete;
  env& operator=(const env&) = delete;

  [[nodiscard]] const asio::any_io_executor& get_executor() const noexcept { return executor_; }
  [[nodiscard]] time_point now() const noexcept { return local_time(elapsed()); }
  [[nodiscard]] wall_time wall_now() const noexcept;
  std::uint64_t random() noexcept { return random_(); }

  awaitable<stream> connect(address where, duration timeout);
  acceptor listen(const address& where, error_code& ec);

  file open(const std::string& path, open_mode mode, error_code& ec);
  void rename(const std::string& from, const std::string& to, error_code& ec);
  void remove(const std::string& path, error_code& ec);
  void create_directory(const std::string& path, error_code& ec);
  std::vector<std::string> list(const std::string& path, error_code& ec);
  awaitable<error_code> sync_directory(std::string path, sync_on where);
  file_lock lock(const std::string& path, error_code& ec);
  [[nodiscard]] std::optional<std::uint64_t> free_space(const std::string& path) const;

  /// See node::descriptor_limit.
  [[nodiscard]] bool descriptors_left(std::size_t count) const;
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
  explicit timer(env& of) : env_(of), waiting_(of.executor_) {}
  timer(const timer&) = delete;
  timer& operator=(const timer&) = delete;
  ~timer() {
    if (!env_.process_.dead()) world::cancel(scheduled_);
  }

  void expires_at(time_point when);
  void expires_after(duration after) { expires_at(saturating_add(env_.now(), after)); }
  void cancel();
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

  [[nodiscard]] bool is_open() const noexcept { return file_ != nullptr; }

  std::size_t pread(std::uint64_t offset, mutable_bytes into, error_code& ec) const;
  void pwrite(std::uint64_t offset, std::span<const bytes_view> from, error_code& ec);
  awaitable<error_code> datasync(sync_on where);
  awaitable<error_code> pwrite_datasync(std::uint64_t offset, std::span<const bytes_view> from, sync_on where);
  void truncate(std::uint64_t length, error_code& ec);
  void allocate(std::uint64_t offset, std::uint64_t length, error_code& ec);
  [[nodiscard]] std::uint64_t size(error_code& ec) const { return env_->dead(ec) ? 0 : file_->node->size; }
  [[nodiscard]] env::mapping map(std::uint64_t offset, std::uint64_t length, error_code& ec) const;
  [[nodiscard]] bool is_at(const std::string& path, bytes_view beginning = {}) const;

 private:
  friend class env;
  env* env_ = nullptr;
  std::shared_ptr<detail::live_file> file_;
  std::string path_;
  std::shared_ptr<const char> descriptor_;
  bool writable_ = false;
};

}  // namespace lockstep::sim

static_assert(lockstep::environment<lockstep::sim::env>);

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/env_impl.hpp"
#include "lockstep/sim/detail/node_impl.hpp"
#endif
