#include "kit/line_input.hpp"

#include <algorithm>
#include <array>
#include <cctype>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cwchar>
#include <stdexcept>
#include <system_error>
#include <utility>

#include <sys/ioctl.h>
#include <unistd.h>

#include <histedit.h>

#include <fmt/format.h>

#include "kit/output.hpp"
#include "kit/terminal.hpp"

namespace lockstep::examples {

namespace {

std::size_t columns() {
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0) return 80;
  return size.ws_col;
}

constexpr auto invalid = static_cast<std::size_t>(-1);
constexpr auto incomplete = static_cast<std::size_t>(-2);

/// @return how many bytes the first character of `text` has, or one of the above.
std::size_t decode(std::string_view text, wchar_t& character) {
  std::mbstate_t state{};
  const std::size_t length = std::mbrtowc(&character, text.data(), text.size(), &state);
  return length == 0 ? 1 : length;  // Ctrl+Space is a zero
}

/// Whether `typed` begins with a complete key. Esc alone counts as one.
bool begins_with_key(std::string_view typed) {
  if (typed.substr(0, 2) == "\x1b[") return typed.find_first_not_of("0123456789;", 2) != std::string_view::npos;
  if (typed == "\x1bO") return false;
  wchar_t character = 0;
  return !typed.empty() && decode(typed, character) != incomplete;
}

/// Returns how many rows the cursor moves down when `text` is printed.
std::size_t rows_of(std::string_view text, std::size_t columns) {
  std::size_t cells = 0;
  while (!text.empty()) {
    wchar_t character = 0;
    const std::size_t length = decode(text, character);
    if (length > text.size()) break;
    text.remove_prefix(length);
    if (character == L'\t') {
      cells += 8 - cells % columns % 8;  // as libedit shows it
      continue;
    }
    const int width = ::wcwidth(character);
    // A wide character does not begin in the last column.
    if (width == 2 && cells % columns == columns - 1) ++cells;
    cells += width < 0 ? 1 : static_cast<std::size_t>(width);
  }
  return cells / columns;
}

// Bracketed paste: on request, terminals enclose pasted text in marks.
constexpr std::string_view ask_for_paste_marks = "\x1b[?2004h";
constexpr std::string_view no_paste_marks = "\x1b[?2004l";
constexpr std::string_view paste_begins = "\x1b[200~";
constexpr std::string_view paste_ends = "\x1b[201~";

void put(std::string_view text) { std::fwrite(text.data(), 1, text.size(), stdout); }

struct binding {
  const char* key;
  const char* command;
};

constexpr binding bindings[] = {
    {"\\e[1~", "ed-move-to-beg"},
    {"\\e[4~", "ed-move-to-end"},
    {"\\e[3~", "ed-delete-next-char"},
    {"\\e[1;5C", "em-next-word"},
    {"\\e[1;5D", "ed-prev-word"},
    {"^Z", "suspend"},
    {"^I", "complete"},
    // libedit's default bindings read further keys, and take their absence for the end of the input.
    {"^R", "ed-search-prev-history"},
    {"^V", "ed-unassigned"},
    {"\\e[2~", "ed-unassigned"},
    {"\\ex", "ed-unassigned"},
    {"\\eX", "ed-unassigned"},
};

// Asio's signal handler interrupts system calls, which would lose output to the terminal.
void restart_calls_after(int signal_number) {
  struct sigaction now {};
  ::sigaction(signal_number, nullptr, &now);
  now.sa_flags |= SA_RESTART;
  ::sigaction(signal_number, &now, nullptr);
}

/// Completes `typed`, ignoring case. Returns the only match and a space, the common prefix of several, or nothing.
std::string completion(std::string_view typed, const std::vector<std::string>& commands) {
  const auto same = [](char a, char b) { return std::toupper(static_cast<unsigned char>(a)) == b; };
  std::string found;
  for (const std::string& each : commands) {
    if (each.size() < typed.size() || !std::equal(typed.begin(), typed.end(), each.begin(), same)) continue;
    if (found.empty()) {
      found = each + " ";
    } else {
      const auto parted = std::mismatch(found.begin(), found.end(), each.begin(), each.end()).first;
      found.erase(parted, found.end());
    }
  }
  return found;
}

}  // namespace

line_input::line_input(const asio::any_io_executor& executor, std::string prompt, std::vector<std::string> commands,
                       std::size_t most_bytes)
    : prompt_(std::move(prompt)),
      commands_(std::move(commands)),
      interactive_(is_terminal(STDIN_FILENO) && is_terminal(STDOUT_FILENO)),
      input_(executor, STDIN_FILENO),
      lines_(most_bytes) {
  if (!interactive_) return;
  self_ = std::make_shared<line_input*>(this);
  signals_.emplace(executor, SIGCONT, SIGWINCH);
  for (const int number : {SIGCONT, SIGWINCH}) restart_calls_after(number);
  wait_for_signal();
}

line_input::~line_input() {
  if (editor_ == nullptr) return;
  status_line::standard_error().set_editor({}, {});
  if (input_.is_in_foreground()) {
    hide();
    leave_terminal();
  } else {
    ::el_set(editor_, EL_EDITMODE, 0);  // or el_end() would change the terminal of another job
  }
  ::el_end(editor_);
  ::history_end(typed_before_);
  std::fflush(stdout);
}

awaitable<std::optional<std::string>> line_input::next() {
  while (typed_.empty() && lines_.empty() && !ended_) {
    if (interactive_ && !is_editing_) {
      if (input_.is_in_foreground()) {
        begin_editing();
      } else {
        co_await input_.wait_for_foreground();
      }
      continue;
    }
    if (interactive_ && take_paste()) continue;
    const bool may_end_paste = is_pasting_ && paste_ends.starts_with(keys_);
    if (interactive_ && !may_end_paste && begins_with_key(keys_)) {
      take_key();
      continue;
    }
    co_await input_.wait();
    if (input_.is_ready()) read_some();
  }
  if (typed_.empty()) co_return lines_.take();
  std::optional<std::string> line = std::move(typed_.front());
  typed_.pop_front();
  co_return line;
}

void line_input::read_some() {
  std::array<char, 16384> bytes;
  const ssize_t count = ::read(STDIN_FILENO, bytes.data(), bytes.size());
  if (count < 0 && (errno == EINTR || errno == EAGAIN)) return;
  const std::string_view read(bytes.data(), count < 0 ? 0 : static_cast<std::size_t>(count));
  ended_ = read.empty();
  if (interactive_) {
    keys_ += read;
  } else if (ended_) {
    lines_.finish();
  } else {
    lines_.add(read);
  }
}

// --- the terminal

// Uses libedit's native interface, because its readline emulation overruns a buffer on non-ASCII lines over 1 kB.
// ~/.editrc is not read: it could bind commands that wait for keys. libedit's signal handling is off: it would seize
// the terminal from the next job after Ctrl+Z and `bg`.
void line_input::begin_editing() {
  std::string unfinished;
  int behind_cursor = 0;
  if (editor_ == nullptr) {
    use_utf8();  // libedit reads the locale when it starts
    typed_before_ = ::history_init();
    editor_ = ::el_init("lockstep", stdin, stdout, stderr);
    if (editor_ == nullptr || typed_before_ == nullptr) throw std::runtime_error("cannot initialize libedit");
    HistEvent event{};
    ::history(typed_before_, &event, H_SETSIZE, 1000);
    ::el_set(editor_, EL_CLIENTDATA, this);
    ::el_set(editor_, EL_PROMPT, &line_input::prompt);
    ::el_set(editor_, EL_EDITOR, "emacs");
    ::el_set(editor_, EL_HIST, &::history, typed_before_);
    ::el_wset(editor_, EL_GETCFN, &line_input::next_character);
    ::el_wset(editor_, EL_ADDFN, L"suspend", L"Stop until SIGCONT", &line_input::suspend);  // it keeps these pointers
    ::el_wset(editor_, EL_ADDFN, L"complete", L"Complete a command", &line_input::complete);
    for (const binding& each : bindings) ::el_set(editor_, EL_BIND, each.key, each.command, nullptr);
    status_line::standard_error().set_editor([this] { hide(); }, [this] { show(); });
  } else {
    const LineInfoW* const line = ::el_wline(editor_);
    behind_cursor = static_cast<int>(line->lastchar - line->cursor);
    const LineInfo* const bytes = ::el_line(editor_);
    unfinished.assign(bytes->buffer, bytes->lastchar);
  }
  put(ask_for_paste_marks);
  begin_line();
  is_editing_ = is_shown_ = true;
  if (unfinished.empty()) return;
  ::el_insertstr(editor_, unfinished.c_str());
  ::el_cursor(editor_, -behind_cursor);
  put("\r\x1b[J");  // the prompt is redrawn
  show();
}

/// Starts a new line and shows the prompt.
void line_input::begin_line() {
  is_mode_set_ = false;
  ::el_set(editor_, EL_UNBUFFERED, 0);
  ::el_set(editor_, EL_UNBUFFERED, 1);
  // Ctrl+Z is a key, since the terminal needs its own mode back before the program stops. libedit forgets this.
  ::el_set(editor_, EL_SETTY, "-d", "susp=", nullptr);
  is_mode_set_ = true;
  ::el_set(editor_, EL_REFRESH);
}

/// The editor keeps the line.
void line_input::leave_terminal() {
  put(no_paste_marks);
  std::fflush(stdout);
  ::el_set(editor_, EL_UNBUFFERED, 0);
  is_editing_ = is_shown_ = false;
}

void line_input::wait_for_signal() {
  signals_->async_wait([weak = std::weak_ptr(self_)](const std::error_code& error, int number) {
    const std::shared_ptr<line_input*> self = weak.lock();
    if (error || !self) return;
    (*self)->wait_for_signal();
    if (number == SIGCONT) (*self)->resume();
    if (number == SIGWINCH) (*self)->resize();
  });
}

// The shell has printed below the line and changed the terminal's mode meanwhile.
void line_input::resume() {
  if (!is_editing_) return;
  is_editing_ = is_shown_ = false;
  input_.wake();
}

// The terminal has rewrapped the line, which the editor cannot know.
void line_input::resize() {
  if (!is_editing_ || !input_.is_in_foreground()) return;
  hide();
  ::el_resize(editor_);
  show();
}

unsigned char line_input::suspend(editline* editor, wint_t) {
  line_input* self = nullptr;
  ::el_get(editor, EL_CLIENTDATA, &self);
  self->is_stopping_ = true;
  return CC_NORM;
}

/// Tab inserts itself after the first word and in a paste.
unsigned char line_input::complete(editline* editor, wint_t) {
  line_input* self = nullptr;
  ::el_get(editor, EL_CLIENTDATA, &self);
  const LineInfo* const line = ::el_line(editor);
  const std::string typed(line->buffer, line->cursor);
  const bool is_first_word = !typed.empty() && typed.find_first_of(" \t") == std::string::npos;
  if (self->is_pasting_ || !is_first_word || self->commands_.empty()) {
    return ::el_insertstr(editor, "\t") == 0 ? CC_REFRESH : CC_ERROR;
  }
  const std::string completed = completion(typed, self->commands_);
  if (completed.empty()) return CC_ERROR;
  ::el_deletestr(editor, static_cast<int>(typed.size()));  // a command is ASCII
  return ::el_insertstr(editor, completed.c_str()) == 0 ? CC_REFRESH : CC_ERROR;
}

/// Passes only the text of a paste to the editor, so that a paste cannot edit the line or end the program.
/// @return whether to check the input again.
bool line_input::take_paste() {
  const std::string_view mark = is_pasting_ ? paste_ends : paste_begins;
  if (keys_.starts_with(mark)) {
    keys_.erase(0, mark.size());
    is_pasting_ = !is_pasting_;
    return true;
  }
  if (!is_pasting_ || keys_.empty() || mark.starts_with(keys_)) return false;
  const char first = keys_.front();
  const bool is_control = (first >= 0 && first < ' ') || first == 0x7f;
  if (!is_control || first == '\t' || first == '\n' || first == '\r') return false;
  keys_.erase(0, 1);
  return true;
}

void line_input::take_key() {
  const std::size_t before = keys_.size();
  int length = 0;
  const wchar_t* const typed = ::el_wgets(editor_, &length);  // the line so far
  if (keys_.size() == before) ended_ = true;                  // libedit reads nothing when the terminal is gone
  if (std::exchange(is_stopping_, false)) {
    hide();
    leave_terminal();
    ::kill(0, SIGTSTP);
    return;
  }
  if (typed == nullptr || length <= 0) return;
  const wchar_t last = typed[length - 1];
  if (length == 1 && last == L'\x04') ended_ = true;
  if (last != L'\n' && last != L'\r') return;
  const LineInfo* const line = ::el_line(editor_);
  typed_.emplace_back(line->buffer, line->lastchar - 1);
  HistEvent event{};
  if (length > 1) ::history(typed_before_, &event, H_ENTER, typed_.back().c_str());
  begin_line();
}

char* line_input::prompt(editline* editor) {
  line_input* self = nullptr;
  ::el_get(editor, EL_CLIENTDATA, &self);
  static char nothing[] = "";
  return self->is_mode_set_ ? self->prompt_.data() : nothing;
}

// libedit's read callback. If it returns 0 for no input, libedit drops an incomplete key, such as Esc.
int line_input::next_character(editline* editor, wchar_t* character) {
  line_input* self = nullptr;
  ::el_get(editor, EL_CLIENTDATA, &self);
  std::string& typed = self->keys_;
  while (!typed.empty()) {
    const std::size_t length = decode(typed, *character);
    if (length == incomplete) break;
    typed.erase(0, length == invalid ? 1 : length);
    if (length != invalid) return 1;
  }
  return 0;
}

void line_input::print(std::string_view text) {
  hide();
  tell(text);
  show();
}

// Moves the cursor to the start of the editor's first row and erases everything below.
void line_input::hide() {
  if (!std::exchange(is_shown_, false)) return;
  const LineInfo* const line = ::el_line(editor_);
  const std::size_t rows = rows_of(prompt_ + std::string(line->buffer, line->cursor), columns());
  std::fputs("\r", stdout);
  if (rows != 0) std::fputs(fmt::format("\x1b[{}A", rows).c_str(), stdout);
  std::fputs("\x1b[J", stdout);
  std::fflush(stdout);
}

void line_input::show() {
  if (!is_editing_ || ended_) return;
  ::el_set(editor_, EL_REFRESH);
  is_shown_ = true;
}

}  // namespace lockstep::examples
