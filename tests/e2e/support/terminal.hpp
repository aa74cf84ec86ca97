// A real terminal for programs under test: the window of a tmux of its own, with a shell in it.
//
//   if (!terminal::is_available()) GTEST_SKIP() << "there is no tmux here";
//   terminal screen(80, 24);
//   screen.type("ls\n");
//   screen.wait_for("README");
#pragma once

#include "process.hpp"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <regex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::e2e {

/// Use it on one thread.
class terminal {
 public:
  static bool is_available() { return std::filesystem::exists("/usr/bin/tmux"); }

  /// tmux ends with its only client, which ends with the test, whatever ends that.
  terminal(unsigned columns, unsigned rows)
      : watcher_(
            {"sh", "-c",
             "exec tmux -u -S " + socket() + " -f /dev/null -C new-session -d -x " + std::to_string(columns) + " -y " +
                 std::to_string(rows) + " sh \\; set -g window-size manual \\; attach \\; set -g exit-unattached on"},
            watching()) {
    (void)watcher_.out().wait_for("^%output ");
    wait_for("[$#]");
  }

  /// Types `text`. A newline is the Enter key.
  void type(std::string_view text) const {
    for (std::size_t begin = 0; begin < text.size();) {
      const std::size_t end = std::min(text.find('\n', begin), text.size());
      if (end != begin) (void)tmux({"send-keys", "-l", "--", std::string(text.substr(begin, end - begin))});
      if (end != text.size()) (void)tmux({"send-keys", "Enter"});
      begin = end + 1;
    }
  }
  void resize(unsigned columns, unsigned rows) const {
    (void)tmux({"resize-window", "-x", std::to_string(columns), "-y", std::to_string(rows)});
  }

  /// Its rows, without the spaces at their ends.
  [[nodiscard]] std::string shown() const { return tmux({"capture-pane", "-p"}); }
  /// Whether a program is using the alternate screen.
  [[nodiscard]] bool is_lent() const { return tmux({"display-message", "-p", "#{alternate_on}"}) == "1\n"; }

  /// Waits until a row contains a match of `pattern` (ECMAScript). @return what is shown then.
  /// @throws std::runtime_error with what is shown instead.
  std::string wait_for(const std::string& pattern, std::chrono::milliseconds deadline = default_deadline) const {
    const std::regex expression(pattern);
    const auto until = std::chrono::steady_clock::now() + deadline;
    for (;;) {
      const std::size_t seen = watcher_.out().line_count();
      std::string now = shown();
      if (std::regex_search(now, expression)) return now;
      // tmux reports all output of the program.
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - std::chrono::steady_clock::now());
      if (!watcher_.out().try_wait_for("", seen, left)) {
        throw std::runtime_error("no /" + pattern + "/ on the terminal:\n" + now);
      }
    }
  }

 private:
  [[nodiscard]] std::string socket() const { return dir_ / "tmux"; }

  static start_options watching() {
    start_options options;
    options.env = {{"ENV", ""}, {"TMUX", ""}, {"TERM", "xterm"}};
    options.write_stdin = true;  // the tmux client ends when its input closes
    return options;
  }

  [[nodiscard]] std::string tmux(std::vector<std::string> words) const {
    std::vector<std::string> argv{"tmux", "-u", "-S", socket()};
    argv.insert(argv.end(), words.begin(), words.end());
    const run_result done = run(std::move(argv));
    if (done.code != 0) throw std::runtime_error("tmux " + words.front() + ": " + done.err);
    return done.out;
  }

  const temp_dir dir_;
  const process watcher_;
};

}  // namespace lockstep::e2e
