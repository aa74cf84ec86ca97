// environment: the interface between the blocks and the outside world (time, randomness, network and files).
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/address.hpp"
#include "lockstep/base/bytes.hpp"

#include <chrono>
#include <concepts>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

namespace lockstep {

using duration = std::chrono::nanoseconds;
/// Monotonic time, which always comes from an environment's `now()`. Only differences are meaningful.
using time_point = std::chrono::time_point<std::chrono::steady_clock, duration>;
/// Wall-clock time, for display and for retention by age. It may jump.
using wall_time = std::chrono::time_point<std::chrono::system_clock, duration>;

/// Returns `start + delay`, clamped to the range of its type. Use it for a delay that a client has chosen, such as a
/// lease that is added to a replicated::log_time.
template <class Clock>
constexpr std::chrono::time_point<Clock, duration> saturating_add(std::chrono::time_point<Clock, duration> start,
                                                                  duration delay) noexcept {
  using time = decltype(start);
  if (delay > duration::zero() && start > time::max() - delay) return time::max();
  if (delay < duration::zero() && start < time::min() - delay) return time::min();
  return start + delay;
}

/// The same for whatever converts to a time_point. A deadline of time_point::max() never expires, and neither does one
/// computed from duration::max().
constexpr time_point saturating_add(time_point start, duration delay) noexcept {
  return saturating_add<time_point::clock>(start, delay);
}

enum class open_mode {
  read,        ///< must exist
  read_write,  ///< must exist
  create,      ///< read and write; created when missing
  create_new,  ///< read and write; an error when it exists
  truncate,    ///< read and write; created when missing, emptied when not
};

/// Selects the thread of a blocking disk call. On a disk thread, a stalled disk does not stop the node. On the caller's
/// thread there is no thread switch, but the node blocks meanwhile.
enum class sync_on { disk_thread, caller };

/// The offset, the addresses and the sizes of a direct write are multiples of this.
inline constexpr std::size_t direct_page_bytes = 4096;

namespace detail {

inline bool is_whole_pages(std::uint64_t offset, std::span<const bytes_view> buffers) noexcept {
  for (const bytes_view each : buffers) offset |= reinterpret_cast<std::uintptr_t>(each.data()) | each.size();
  return !buffers.empty() && offset % direct_page_bytes == 0;
}

}  // namespace detail

/// An open file. The calls without `awaitable` reach the page cache and are expected not to block for long.
/// After a failed `datasync`, any byte written since the last successful one may be lost, even if later calls succeed.
///
/// A file may also have `bool allow_direct_writes()`. If that returns true, `pwrite_datasync` of whole pages bypasses
/// the page cache. During such a *direct write*, nothing else may write to the file, and `allocate` blocks.
template <class F>
concept environment_file = std::movable<F> && std::default_initializable<F> &&
    requires(F file, const F constant, std::uint64_t offset, std::uint64_t length, mutable_bytes into,
             std::span<const bytes_view> from, error_code& ec, sync_on where) {
  { constant.is_open() } -> std::same_as<bool>;
  // Reads until `into` is full or the file ends. @return bytes read.
  { constant.pread(offset, into, ec) } -> std::same_as<std::size_t>;
  // Writes all of the buffers in order, or fails; after a failure any part may have been written.
  {file.pwrite(offset, from, ec)};
  // Makes the file's bytes (and its size) durable. Not cancellable.
  { file.datasync(where) } -> std::same_as<awaitable<error_code>>;
  // Runs pwrite and datasync as one job. The buffers must stay valid until it completes. Not cancellable.
  { file.pwrite_datasync(offset, from, where) } -> std::same_as<awaitable<error_code>>;
  {file.truncate(length, ec)};
  // Reserves space, so that later writes to it cannot fail on a full disk. Reports errc::not_supported if the file
  // system cannot do that. Does not change the file's size.
  {file.allocate(offset, length, ec)};
  { constant.size(ec) } -> std::same_as<std::uint64_t>;
  // Maps the bytes [offset, offset + length) for reading. They must be within the file whenever they are accessed. The
  // mapping reflects later pwrites. `mapping.bytes()` is valid until the mapping is destroyed.
  { constant.map(offset, length, ec).bytes() } -> std::same_as<bytes_view>;
};

/// A connected stream: Asio's AsyncReadStream and AsyncWriteStream, plus non-blocking writes and shutdown.
template <class S>
concept environment_stream = std::movable<S> && requires(S stream, std::span<const bytes_view> gather, error_code& ec) {
  {stream.get_executor()};
  { stream.async_read_some(asio::mutable_buffer(), use_awaitable) } -> std::same_as<awaitable<std::size_t>>;
  { stream.async_write_some(asio::const_buffer(), use_awaitable) } -> std::same_as<awaitable<std::size_t>>;
  // Writes as much as possible without suspending. @return bytes written; 0 with would_block if the stream is full.
  { stream.write_now(gather, ec) } -> std::same_as<std::size_t>;
  // Shuts down sending. The peer reads end of file after the bytes already sent.
  {stream.shutdown_send(ec)};
  // Closes both directions at once. Pending operations complete with operation_aborted.
  {stream.close()};
  { stream.remote_address() } -> std::same_as<std::string>;
};

/// A listening socket, which yields one stream for each incoming connection.
template <class A>
concept environment_acceptor = std::movable<A> && requires(A acceptor) {
  // Returns the next connection. Cancellable; errors are thrown as system_error.
  {acceptor.accept()};
  // Returns the listening address, with the actual port.
  { acceptor.local_address() } -> std::same_as<address>;
  {acceptor.close()};
};

/// One-shot timer on the environment's clock.
template <class T>
concept environment_timer = requires(T timer, time_point when, duration after) {
  {timer.expires_at(when)};
  {timer.expires_after(after)};
  // @return no error if it expired; operation_aborted if it was cancelled or set again meanwhile.
  { timer.wait() } -> std::same_as<awaitable<error_code>>;
  {timer.cancel()};
};

/// The interface between the blocks and the outside world: time, randomness, network and files.
///
/// Every block that does I/O is a template `basic_x<Env>` with the alias `x = basic_x<real::env>`. `real::env`
/// (env/real.hpp) uses Asio and POSIX. A simulated environment implements the same interface from one seed.
/// A block takes an `Env&`, which must outlive it, and has no other access to the outside world.
///
/// Blocks also use these optional members if the environment has them:
/// - `bool descriptors_left(std::size_t count)`: whether `count` more files and connections can be opened now
/// - `std::size_t descriptor_limit()`: how many can be open at once
/// - `std::string absolute(const std::string& path)`: the absolute form of `path`
/// - `time_point coarse_now()`: a cheaper clock, for flow/time_slice.hpp
/// - `duration time_suspended()`: the time that `now()` has left out, which counts for a client's session
/// - `free_space(path)` and `encrypted_by()`: see env/vitals.hpp
template <class E>
concept environment = environment_file<typename E::file> && environment_stream<typename E::stream> &&
    environment_acceptor<typename E::acceptor> && environment_timer<typename E::timer> &&
    std::constructible_from<typename E::timer, E&> &&
    requires(E env, const address& where, const std::string& path, duration timeout, open_mode mode,
             sync_on where_to_run, error_code& ec) {
  typename E::mapping;
  typename E::file_lock;
  { env.get_executor() } -> std::convertible_to<asio::any_io_executor>;
  { env.now() } -> std::same_as<time_point>;
  { env.wall_now() } -> std::same_as<wall_time>;
  // Uniform random bits from this node's own seeded source.
  { env.random() } -> std::same_as<std::uint64_t>;

  // Resolves and connects. Throws system_error; errc::timed_out after `timeout`.
  { env.connect(where, timeout) } -> std::same_as<awaitable<typename E::stream>>;
  { env.listen(where, ec) } -> std::same_as<typename E::acceptor>;

  { env.open(path, mode, ec) } -> std::same_as<typename E::file>;
  {env.rename(path, path, ec)};
  {env.remove(path, ec)};
  // Not recursive; no error when it exists.
  {env.create_directory(path, ec)};
  // Names (not paths) of the entries, in no particular order.
  { env.list(path, ec) } -> std::same_as<std::vector<std::string>>;
  // Makes the directory's entries durable. Not cancellable.
  { env.sync_directory(path, where_to_run) } -> std::same_as<awaitable<error_code>>;
  // Takes an exclusive lock until the result is destroyed or the process ends, and writes the pid into the file. If the
  // lock is taken, reports errc::log_locked, and `holder_pid()` identifies the holder.
  { env.lock(path, ec) } -> std::same_as<typename E::file_lock>;
};

/// Returns the absolute form of `path` if the environment has absolute(), otherwise `path`. Blocks that reopen files
/// keep the absolute path, since the program may change its working directory.
template <environment E>
[[nodiscard]] std::string absolute_path(E& env, std::string path) {
  if constexpr (requires { env.absolute(path); }) return env.absolute(path);
  return path;
}

/// Whether the environment is the simulator's, in which blocks fail a run instead of printing a warning.
template <class Env>
concept simulated_environment = Env::is_simulated;

}  // namespace lockstep
