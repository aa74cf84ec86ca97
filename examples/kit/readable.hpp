// Waits for standard input without blocking, and does not read it while another job owns the terminal.
#pragma once

#include <atomic>
#include <memory>
#include <thread>

#include <lockstep/async/wait_list.hpp>

namespace lockstep::examples {

/// False if standard input is closed or /dev/null, as under nohup, systemd, `docker run -d` or `&` in a script. A
/// server then runs without commands, instead of stopping at the end of the input.
bool has_standard_input();

/// Waits until a descriptor can be read without blocking or stopping the process. A read would stop it while another
/// job owns the terminal, as after `&`, or Ctrl+Z and `bg`. Uses a thread, because epoll rejects files, and making a
/// terminal non-blocking would affect every process that shares it.
class readable {
 public:
  readable(const asio::any_io_executor& executor, int fd);
  readable(const readable&) = delete;
  ~readable();

  /// May return early, so check is_ready() before reading. Cancellation: throws operation_aborted.
  awaitable<void> wait() { return wait_for(request::input); }
  /// Like wait(), but waits only for is_in_foreground().
  awaitable<void> wait_for_foreground() { return wait_for(request::foreground); }
  /// Ends the waits that are under way.
  void wake() { ready_.notify_all(); }

  /// False for a terminal that another job has, or had when the terminal went away.
  [[nodiscard]] bool is_in_foreground() const;
  /// Whether a read would return at once, with data or the end of the input.
  [[nodiscard]] bool is_ready() const;

 private:
  enum class request : char { none, input, foreground };

  awaitable<void> wait_for(request what);
  void watch();

  const int fd_;
  int requests_[2];  // the last request counts; closing it ends the thread
  request asked_ = request::none;
  wait_list ready_;
  std::shared_ptr<readable*> self_;  // a handler that the thread posted may run after the destructor
  mutable std::atomic<bool> was_away_ = false;
  std::thread thread_;
};

}  // namespace lockstep::examples
