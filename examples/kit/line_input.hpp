// line_input: reads lines from standard input, which may be a terminal, a pipe or a file.
//
//   line_input input(env.get_executor(), "raft 1> ");
//   while (const std::optional<std::string> line = co_await input.next()) input.print(answer_to(*line) + "\n");
//
// On a terminal, libedit edits the UTF-8 line: arrow keys for history, Ctrl+A and so on, and Ctrl+R for the last line
// that contains the typed text. Output and log lines appear above it. No key blocks the program until the next one. The
// terminal is left alone while another job owns it.
//
// Other input may have any encoding and line end that text_input.hpp accepts.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <asio/signal_set.hpp>

#include "kit/readable.hpp"
#include "kit/text_input.hpp"

struct editline;  // of <histedit.h>
struct history;

namespace lockstep::examples {

/// A process may have one at a time. Thread safety: none; use it, and log meanwhile, only on the executor.
class line_input {
 public:
  /// On a terminal it sets the process's LC_CTYPE: use_utf8().
  /// @param prompt  shown on a terminal only.
  /// @param commands  Tab completes the first word of a line to one of these.
  /// @param most_bytes  of a line from a pipe or a file.
  line_input(const asio::any_io_executor& executor, std::string prompt, std::vector<std::string> commands = {},
             std::size_t most_bytes = line_splitter::usual_limit);
  line_input(const line_input&) = delete;
  ~line_input();

  /// Whether lines are edited now: standard input and output are a terminal, and no other job owns it.
  [[nodiscard]] bool interactive() const { return interactive_ && input_.is_in_foreground(); }

  /// The next line, without its end; nothing at the end of the input. The last line may lack its newline.
  /// @throws std::invalid_argument: a pipe brings text in an encoding that is not understood.
  /// @throws line_too_long, without waiting for that line's end. The next call returns the line after it.
  awaitable<std::optional<std::string>> next();

  /// Writes to standard output at once, above the line that is edited, as tell() does.
  void print(std::string_view text);

 private:
  void read_some();
  void begin_editing();
  void begin_line();
  void leave_terminal();
  void wait_for_signal();
  void resume();
  void resize();
  bool take_paste();
  void take_key();
  void hide();
  void show();
  static char* prompt(editline* editor);
  static int next_character(editline* editor, wchar_t* character);
  static unsigned char suspend(editline* editor, wint_t key);
  static unsigned char complete(editline* editor, wint_t key);

  std::string prompt_;
  const std::vector<std::string> commands_;
  const bool interactive_;
  readable input_;
  line_splitter lines_;
  bool ended_ = false;

  // On a terminal only.
  std::optional<asio::signal_set> signals_;  // SIGCONT and SIGWINCH
  std::shared_ptr<line_input*> self_;        // the signal handler may run after the destructor
  std::deque<std::string> typed_;
  editline* editor_ = nullptr;  // created when the job is first in the foreground
  struct history* typed_before_ = nullptr;
  std::string keys_;          // typed, but not yet passed to the editor
  bool is_mode_set_ = false;  // the terminal is ready for typing, so the prompt may be shown
  bool is_editing_ = false;   // the terminal is in the editor's mode
  bool is_shown_ = false;     // the editor's line is on the screen
  bool is_pasting_ = false;
  bool is_stopping_ = false;  // Ctrl+Z was pressed
};

}  // namespace lockstep::examples
