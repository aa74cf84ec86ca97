#include "kit/line_input.hpp"

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <stdexcept>
#include <string>
#include <thread>

#include <fcntl.h>
#include <poll.h>
#include <pty.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include <gtest/gtest.h>
#include <asio/co_spawn.hpp>
#include <asio/detached.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>

namespace lockstep::examples {
namespace {

// --- without input

[[noreturn]] void exit_with_input(const char* path, int flags) {
  ::close(STDIN_FILENO);
  if (path != nullptr && ::open(path, flags) != STDIN_FILENO) ::_exit(2);
  ::_exit(has_standard_input() ? 1 : 0);
}

TEST(has_standard_input, is_false_where_services_and_nohup_leave_it) {
  const auto no = testing::ExitedWithCode(0);
  EXPECT_EXIT(exit_with_input(nullptr, 0), no, "");
  EXPECT_EXIT(exit_with_input("/dev/null", O_RDONLY), no, "");
  EXPECT_EXIT(exit_with_input("/dev/null", O_RDWR), no, "");
  EXPECT_EXIT(exit_with_input("/dev/zero", O_WRONLY), no, "") << "nohup opens it so";
  EXPECT_EXIT(exit_with_input("/etc/passwd", O_RDONLY), testing::ExitedWithCode(1), "") << "a script";
}

// --- jobs of a shell

constexpr int patience_ms = 30'000;

/// Reads until `text` has come. @throws std::runtime_error with what came instead.
void await_text(int from, const std::string& text) {
  std::string seen;
  while (seen.find(text) == std::string::npos) {
    pollfd input{from, POLLIN, 0};
    char bytes[1000];
    const ssize_t count = ::poll(&input, 1, patience_ms) == 1 ? ::read(from, bytes, sizeof bytes) : 0;
    if (count <= 0) throw std::runtime_error("no '" + text + "' but '" + seen + "'");
    seen.append(bytes, static_cast<std::size_t>(count));
  }
}

void say(int to, const std::string& text) {
  if (::write(to, text.data(), text.size()) != static_cast<ssize_t>(text.size())) throw std::runtime_error("write");
}

awaitable<void> repeat_lines(asio::any_io_executor executor, int answers) {
  line_input input(executor, "job> ");
  while (const std::optional<std::string> line = co_await input.next()) say(answers, "<" + *line + ">");
}

/// The shell's job. It echoes the lines that it reads and the questions that it gets.
[[noreturn]] void run_job(int questions, int answers) {
  std::thread([=] {
    for (char c = 0;;) {  // SIGCONT interrupts it
      if (::read(questions, &c, 1) == 1) say(answers, std::string(1, c));
    }
  }).detach();
  asio::io_context io(1);
  asio::co_spawn(io, repeat_lines(io.get_executor(), answers), asio::detached);
  asio::post(io, [answers] { say(answers, "started"); });
  io.run();
  ::_exit(0);
}

/// The session of a terminal, in a process of its own, with one job.
class job_control {
 public:
  job_control() {
    int terminal = -1;
    if (::setsid() < 0 || ::openpty(&screen_, &terminal, nullptr, nullptr, nullptr) != 0)
      throw std::runtime_error("pty");
    ::ioctl(terminal, TIOCSCTTY, 0);
    ::dup2(terminal, STDIN_FILENO);
    ::dup2(terminal, STDOUT_FILENO);
    std::signal(SIGTTOU, SIG_IGN);  // as a shell does
    ::setenv("TERM", "xterm", 1);
    if (::pipe(questions_) != 0 || ::pipe(answers_) != 0) throw std::runtime_error("pipe");
  }

  void start(bool in_foreground) {
    job_ = ::fork();
    if (job_ == 0) {
      ::setpgid(0, 0);
      if (in_foreground) ::tcsetpgrp(STDIN_FILENO, ::getpgrp());
      std::signal(SIGTTOU, SIG_DFL);
      ::close(screen_);
      run_job(questions_[0], answers_[1]);
    }
    ::setpgid(job_, job_);
  }

  void type(const std::string& keys) const { say(screen_, keys); }
  void await_screen(const std::string& text) const { await_text(screen_, text); }
  void await_answer(const std::string& text) const { await_text(answers_[0], text); }

  /// `fg` and `bg`.
  void resume(bool in_foreground) const {
    ::tcsetpgrp(STDIN_FILENO, in_foreground ? job_ : ::getpgrp());
    ::kill(-job_, SIGCONT);
  }

  void await_stop() const {
    int status = 0;
    if (::waitpid(job_, &status, WUNTRACED) != job_ || !WIFSTOPPED(status)) throw std::runtime_error("not stopped");
    ::tcsetpgrp(STDIN_FILENO, ::getpgrp());
  }

  /// Checks that the job runs and leaves the terminal's mode and input to the shell.
  void expect_is_away() const {
    type("ls\r");
    char line[10];
    const ssize_t count = ::read(STDIN_FILENO, line, sizeof line);
    if (count != 3) throw std::runtime_error("the shell has not read its line");
    say(questions_[1], "?");
    await_answer("?");
    termios mode{};
    ::tcgetattr(STDIN_FILENO, &mode);
    if ((mode.c_lflag & ICANON) == 0) throw std::runtime_error("the terminal is in the editor's mode");
  }

  void end() const {
    ::kill(job_, SIGKILL);
    ::waitpid(job_, nullptr, 0);
  }

 private:
  int screen_ = -1;
  int questions_[2];
  int answers_[2];
  pid_t job_ = -1;
};

[[noreturn]] void in_a_session(const std::function<void(job_control&)>& act) {
  try {
    job_control shell;
    act(shell);
    shell.end();
  } catch (const std::exception& error) {
    std::fprintf(stderr, "%s\n", error.what());
    ::_exit(1);
  }
  ::_exit(0);
}

TEST(line_input, in_the_background_the_job_runs_and_leaves_the_terminal_alone) {
  const auto act = [](job_control& shell) {
    shell.start(false);
    shell.await_answer("started");
    shell.expect_is_away();
    shell.resume(true);
    shell.await_screen("job> ");
    shell.type("first\r");
    shell.await_answer("<first>");
  };
  EXPECT_EXIT(in_a_session(act), testing::ExitedWithCode(0), "");
}

TEST(line_input, after_ctrl_z_the_job_runs_in_the_background_and_comes_back_with_its_line) {
  const auto act = [](job_control& shell) {
    shell.start(true);
    shell.await_screen("job> ");
    shell.type("half\x1a");
    shell.await_stop();
    shell.resume(false);
    shell.expect_is_away();
    shell.resume(true);
    shell.await_screen("job> half");
    shell.type("-done\r");
    shell.await_answer("<half-done>");
    ::kill(0, 0);
  };
  EXPECT_EXIT(in_a_session(act), testing::ExitedWithCode(0), "");
}

TEST(line_input, tabs_joiners_and_pastes_reach_the_line_and_no_paste_is_a_command) {
  const auto act = [](job_control& shell) {
    shell.start(true);
    shell.await_screen("job> ");
    shell.type("paid\t1\t\u0645\u06CC\u200C\u062E\r");
    shell.await_answer("<paid\t1\t\u0645\u06CC\u200C\u062E>");
    // Ctrl+U, Ctrl+A and an arrow key of a paste would edit the line.
    shell.type(
        "a\x1b[200~b\t\x15\x01"
        "c\rd\x1b[201~e\r");
    shell.await_answer("<ab\tc><de>");
  };
  EXPECT_EXIT(in_a_session(act), testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace lockstep::examples
