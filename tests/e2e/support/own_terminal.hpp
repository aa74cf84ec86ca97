// A pseudo-terminal whose raw bytes a test reads. terminal.hpp shows the rendered screen instead.
#pragma once

#include "process.hpp"

#include <gtest/gtest.h>

#include <pty.h>
#include <sys/ioctl.h>

namespace lockstep::e2e {

/// Runs a program on a pseudo-terminal.
class own_terminal {
 public:
  explicit own_terminal(std::vector<std::string> argv) {
    std::vector<char*> pointers;
    for (std::string& each : argv) pointers.push_back(each.data());
    pointers.push_back(nullptr);
    int screen = -1;
    winsize size{};
    size.ws_row = 24;
    size.ws_col = 40;
    pid_ = ::forkpty(&screen, nullptr, nullptr, &size);
    if (pid_ < 0) throw_errno("forkpty");
    if (pid_ == 0) {
      ::setenv("TERM", "xterm", 1);
      ::execv(pointers[0], pointers.data());
      ::_exit(127);
    }
    keyboard_ = unique_fd(::dup(screen));
    screen_.emplace(unique_fd(screen));
  }
  ~own_terminal() {
    if (pid_ <= 0) return;
    ::kill(pid_, SIGKILL);
    ::waitpid(pid_, nullptr, 0);
  }

  [[nodiscard]] const captured_stream& screen() const { return *screen_; }
  void type(const std::string& keys) const {
    if (::write(keyboard_.get(), keys.data(), keys.size()) != static_cast<ssize_t>(keys.size())) throw_errno("typing");
  }
  /// @return the exit code.
  int wait_exit() {
    EXPECT_TRUE(screen_->wait_end());
    int status = 0;
    ::waitpid(std::exchange(pid_, -1), &status, 0);
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
  }

 private:
  pid_t pid_ = -1;
  unique_fd keyboard_;
  std::optional<captured_stream> screen_;
};

}  // namespace lockstep::e2e
