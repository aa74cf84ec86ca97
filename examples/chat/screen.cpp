#include "chat/screen.hpp"

#include "kit/terminal.hpp"

#include <algorithm>
#include <climits>
#include <cwchar>
#include <utility>

#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <fmt/format.h>

// Included last and without its macros, which have names such as `move` and `refresh`.
#define NCURSES_NOMACROS
#define NCURSES_WIDECHAR 1
#include <ncurses.h>

namespace lockstep::chat {
namespace {

constexpr std::string_view prompt = "> ";
constexpr std::size_t least_asked = 3;  // a paste of this many lines needs confirmation

constexpr wint_t control(char letter) { return static_cast<wint_t>(letter) & 0x1fU; }

std::string to_utf8(wint_t character) {
  std::string bytes(MB_LEN_MAX, '\0');
  std::mbstate_t state{};
  const std::size_t size = std::wcrtomb(bytes.data(), static_cast<wchar_t>(character), &state);
  bytes.resize(size == static_cast<std::size_t>(-1) ? 0 : size);
  return bytes;
}

int attributes_of(look what) {
  switch (what) {
    case look::message: return A_NORMAL;
    case look::notice:
    case look::pending: return A_DIM;
    case look::own: return COLOR_PAIR(1);
    case look::failed: return static_cast<int>(static_cast<unsigned>(COLOR_PAIR(2)) | A_BOLD);
  }
  return A_NORMAL;
}

bool has_hung_up() {
  pollfd input{STDIN_FILENO, POLLIN, 0};
  return ::poll(&input, 1, 0) == 1 && (input.revents & (POLLHUP | POLLERR)) != 0;
}

}  // namespace

// --- terminal

std::unique_ptr<terminal> terminal::open() {
  if (!examples::is_terminal(STDIN_FILENO) || !examples::is_terminal(STDOUT_FILENO)) return nullptr;
  SCREEN* const screen = ::newterm(nullptr, stdout, stdin);
  if (screen == nullptr) return nullptr;
  std::unique_ptr<terminal> opened(new terminal(screen));
  ::cbreak();
  ::noecho();
  ::keypad(stdscr, true);
  ::nodelay(stdscr, true);
  ::set_escdelay(25);
  if (examples::wants_colour(STDOUT_FILENO) && ::start_color() == OK) {
    ::use_default_colors();
    ::init_pair(1, COLOR_GREEN, -1);
    ::init_pair(2, COLOR_RED, -1);
  }
  // Log lines go to the terminal's normal screen.
  examples::status_line::standard_error().set_editor([] { ::endwin(); }, [] { ::refresh(); });
  return opened;
}

terminal::~terminal() {
  examples::status_line::standard_error().set_editor({}, {});
  ::endwin();
  ::delscreen(static_cast<SCREEN*>(screen_));
}

std::optional<terminal::key> terminal::read() {
  key pressed;
  const int kind = ::get_wch(&pressed.code);
  if (kind == ERR) return std::nullopt;
  pressed.is_function = kind == KEY_CODE_YES;
  return pressed;
}

void terminal::resize() {
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row != 0 && size.ws_col != 0) {
    ::resizeterm(size.ws_row, size.ws_col);
  }
}

std::size_t terminal::width() const { return static_cast<std::size_t>(std::max(::getmaxx(stdscr), 1)); }
std::size_t terminal::rows() const { return static_cast<std::size_t>(std::max(::getmaxy(stdscr) - 2, 0)); }

void terminal::draw(const std::string& title, const std::vector<scrollback::row>& shown, const line_editor& line) {
  ::werase(stdscr);
  const std::string fits = wrapped(title, width()).front();
  ::wattrset(stdscr, A_REVERSE);
  ::mvwaddstr(stdscr, 0, 0, (fits + std::string(width() - std::min(columns(fits), width()), ' ')).c_str());
  int row = static_cast<int>(1 + rows() - shown.size());
  for (const scrollback::row& each : shown) {
    ::wattrset(stdscr, attributes_of(each.as));
    ::mvwaddstr(stdscr, row++, 0, each.text.c_str());
  }
  ::wattrset(stdscr, A_NORMAL);
  // The cursor needs a column after the last character.
  const std::size_t room = width() > prompt.size() + 1 ? width() - prompt.size() - 1 : 1;
  const line_editor::part part = line.shown(room);
  const int bottom = static_cast<int>(rows() + 1);
  ::mvwaddstr(stdscr, bottom, 0, (std::string(prompt) + part.text).c_str());
  ::wmove(stdscr, bottom, static_cast<int>(prompt.size() + part.cursor));
  ::wrefresh(stdscr);
}

// --- screen_conversation

screen_conversation::screen_conversation(real::env& env, client_options options, terminal& on)
    : conversation(env, std::move(options)),
      terminal_(on),
      keys_(env.get_executor(), STDIN_FILENO),
      resized_(env.get_executor(), SIGWINCH) {
  scrollback_.notice("Type a message and press Enter to send it. /help lists the commands, /quit leaves");
  wait_for_resize();
}

void screen_conversation::wait_for_resize() {
  resized_.async_wait([this](const std::error_code& error, int) {
    if (error) return;
    terminal_.resize();
    display_due_.notify_all();
    wait_for_resize();
  });
}

// Several lines that arrive at once were pasted, possibly by mistake.
awaitable<void> screen_conversation::read() {
  for (;;) {
    co_await keys_.wait();
    bool goes_on = take_keys();
    const bool is_confirmed = std::exchange(is_confirmed_, false);
    if (goes_on && !is_confirmed && !entered_.empty() && (entered_.size() > 1 || !line_.text().empty())) {
      co_await wait_for_rest();
      goes_on = take_keys();
    }
    if (entered_.size() >= least_asked && !is_confirmed) {
      pasted_ = std::exchange(entered_, {});
      ask_about_paste();
    }
    const bool quits = co_await obey_all(std::exchange(entered_, {}));
    if (quits || !goes_on) co_return;
    display_due_.notify_all();
  }
}

/// @return false at the end of the input.
bool screen_conversation::take_keys() {
  std::optional<terminal::key> pressed = terminal_.read();
  if (!pressed && has_hung_up()) return false;
  for (; pressed; pressed = terminal_.read()) {
    if (!pasted_.empty()) {
      std::vector<std::string> lines = std::exchange(pasted_, {});
      is_confirmed_ = !pressed->is_function && (pressed->code == '\r' || pressed->code == '\n');
      if (is_confirmed_) {
        entered_ = std::move(lines);
        return true;
      }
      scrollback_.notice(fmt::format("{} pasted lines were not sent", lines.size()));
      continue;
    }
    const bool is_end = !pressed->is_function && pressed->code == control('D') && line_.text().empty();
    if (is_end) return false;
    const bool is_entered = edit(*pressed);
    if (is_entered) entered_.push_back(line_.take());
  }
  return true;
}

awaitable<void> screen_conversation::wait_for_rest() {
  real::timer pause(env_);
  for (std::size_t before = 0; before != entered_.size();) {
    before = entered_.size();
    pause.expires_after(std::chrono::milliseconds(100));
    (void)co_await pause.wait();
    if (!take_keys()) co_return;
  }
}

void screen_conversation::ask_about_paste() {
  scrollback_.notice(fmt::format("{} lines were pasted. Enter sends them as {} messages, any other key does not",
                                 pasted_.size(), pasted_.size()));
  scrolled_ = unseen_ = 0;
}

awaitable<bool> screen_conversation::obey_all(std::vector<std::string> lines) {
  for (std::string& each : lines) {
    scrolled_ = unseen_ = 0;
    const bool quits = co_await obey(std::move(each));
    if (quits) co_return true;
  }
  co_return false;
}

// New messages do not move the view while the user has scrolled back.
void screen_conversation::heard(const event& what) {
  const auto* const more = std::get_if<ordered_message>(&what);
  if (more && scrolled_ != 0) {
    scrolled_ += wrapped(to_line(*more), terminal_.width()).size();
    ++unseen_;
  }
  conversation::heard(what);
}

/// @return whether the line is complete.
bool screen_conversation::edit(const terminal::key& pressed) {
  if (pressed.is_function) {
    const auto page = static_cast<std::ptrdiff_t>(std::max<std::size_t>(terminal_.rows(), 2) - 1);
    switch (pressed.code) {
      case KEY_ENTER: return true;
      case KEY_BACKSPACE: line_.erase_before(); break;
      case KEY_DC: line_.erase_after(); break;
      case KEY_LEFT: line_.left(); break;
      case KEY_RIGHT: line_.right(); break;
      case KEY_HOME: line_.home(); break;
      case KEY_END: line_.end(); break;
      case KEY_UP: line_.older(); break;
      case KEY_DOWN: line_.newer(); break;
      case KEY_PPAGE: scroll(page); break;
      case KEY_NPAGE: scroll(-page); break;
      default: break;
    }
    return false;
  }
  switch (pressed.code) {
    case '\r':
    case '\n': return true;
    case 0x7f:
    case control('H'): line_.erase_before(); break;
    case control('D'): line_.erase_after(); break;
    case control('A'): line_.home(); break;
    case control('E'): line_.end(); break;
    case control('U'): line_.erase_all_before(); break;
    case control('K'): line_.erase_all_after(); break;
    case control('W'): line_.erase_word_before(); break;
    case control('L'): ::clearok(stdscr, true); break;
    default: line_.insert(to_utf8(pressed.code)); break;
  }
  return false;
}

void screen_conversation::scroll(std::ptrdiff_t rows) {
  const auto wanted = static_cast<std::ptrdiff_t>(scrolled_) + rows;
  const auto there = static_cast<std::ptrdiff_t>(
      scrollback_
          .last_rows(terminal_.width(),
                     terminal_.rows() + static_cast<std::size_t>(std::max<std::ptrdiff_t>(wanted, 0)))
          .size());
  const auto most = std::max<std::ptrdiff_t>(there - static_cast<std::ptrdiff_t>(terminal_.rows()), 0);
  scrolled_ = static_cast<std::size_t>(std::clamp<std::ptrdiff_t>(wanted, 0, most));
  if (scrolled_ == 0) unseen_ = 0;
}

awaitable<void> screen_conversation::write() {
  for (;;) {
    draw();
    (void)co_await display_due_.wait();
  }
}

void screen_conversation::draw() {
  std::vector<scrollback::row> rows = scrollback_.last_rows(terminal_.width(), terminal_.rows() + scrolled_);
  rows.resize(rows.size() - std::min(scrolled_, rows.size()));
  const std::string fresh = unseen_ == 0 ? "" : fmt::format(", {} new", unseen_);
  const std::string back = scrolled_ == 0 ? "" : fmt::format(" {} rows back{}, PgDn ·", scrolled_, fresh);
  std::string title = back + " " + place() + here();
  if (columns(title) > terminal_.width()) title = back + " " + place(true) + here();
  terminal_.draw(title, rows, line_);
}

void screen_conversation::show(const std::string& lines) {
  for (std::size_t begin = 0; begin <= lines.size();) {
    const std::size_t end = std::min(lines.find('\n', begin), lines.size());
    scrollback_.notice(lines.substr(begin, end - begin));
    begin = end + 1;
  }
  display_due_.notify_all();
}

}  // namespace lockstep::chat
