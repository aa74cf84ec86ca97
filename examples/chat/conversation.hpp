// conversation: a client with its display, which is lines for a pipe (here) or a screen (screen.hpp).
#pragma once

#include "chat/client.hpp"
#include "chat/scrollback.hpp"

#include "kit/exit_codes.hpp"
#include "kit/line_input.hpp"

#include <lockstep/async/wait_list.hpp>

#include <string>

namespace lockstep::chat {

/// Thread safety: none; everything on the environment's executor.
class conversation : public client_events {
 public:
  /// Runs until /quit, the end of the input, or leave(). Call it once.
  /// @return the exit code: unreachable if a message was not delivered, outcome_unknown if one was not answered.
  awaitable<examples::exit_code> run();
  void leave() { running_.cancel(); }

 protected:
  conversation(real::env& env, client_options options);

  /// Executes the input until /quit or its end.
  virtual awaitable<void> read() = 0;
  /// Updates the display whenever display_due_ is notified, until it is cancelled.
  virtual awaitable<void> write() = 0;
  /// Executes one line of input. @return whether it was /quit.
  awaitable<bool> obey(std::string line);

  /// Shows the output of a command, in whole lines.
  virtual void show(const std::string& lines) = 0;
  /// Shows why a line was not sent.
  virtual void refuse(const std::string& why) { show(why); }
  /// Handles a line that begins with a / and is not a command.
  virtual void misspelt(const std::string& /*line*/, const std::string& why) { refuse(why); }

  // --- client_events
  void on_outcome(std::uint64_t which, const outcome& of) override;
  void heard(const event& what) override;
  void cluster(const node_status& seen) override;
  void connection(const link_report& now) override;

  /// Names the connected node and the leader, or the problem. `in_short` omits addresses and reasons.
  [[nodiscard]] std::string place(bool in_short = false) const;
  /// " · here: 101 102", or nothing when that is not known.
  [[nodiscard]] std::string here() const;

  real::env& env_;
  const duration patience_;
  client me_;
  scrollback scrollback_;
  wait_list display_due_;  // there is something to show
  task_group running_;     // the coroutines of run()
  bool has_unsaid_lines_ = false;

  void say(std::string text);

 private:
  [[nodiscard]] awaitable<std::string> who();
  awaitable<void> read_to_end();

  link_report connection_;
  node_status cluster_;
  bool lost_answers_ = false;
};

/// The line mode for scripts. Prints each message as "[seq=6] node_9999: Hello", and confirms its own with "✓ seq=6".
/// Connection changes go to the log. It reads input as fast as it is ordered, and ends if no node orders it.
class line_conversation final : public conversation {
 public:
  line_conversation(real::env& env, client_options options);

 private:
  awaitable<void> read() override;
  awaitable<void> write() override;
  void show(const std::string& lines) override;
  void refuse(const std::string& why) override;
  void misspelt(const std::string& line, const std::string& why) override;
  void on_outcome(std::uint64_t which, const outcome& of) override;
  void heard(const event& what) override;
  void cluster(const node_status& seen) override;
  void connection(const link_report& now) override;
  void log_place();
  awaitable<bool> is_ordered_in_time();
  awaitable<void> leave_when_quiet();

  void print(std::string lines);

  static constexpr std::size_t most_pending = 1000;

  examples::line_input input_;
  std::string unwritten_;
  std::string logged_place_;  // the last place() logged; empty: there was no connection
  bool has_logged_ = false;
  bool has_reader_ = true;  // standard output is still open
  time_point moved_{};      // when a message of this client last got an outcome
};

}  // namespace lockstep::chat
