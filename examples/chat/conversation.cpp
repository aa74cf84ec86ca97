#include "chat/conversation.hpp"

#include "chat/text.hpp"
#include "chat/typed.hpp"

#include "kit/output.hpp"

#include <spdlog/spdlog.h>

#include <utility>

#include <fmt/format.h>

namespace lockstep::chat {

using examples::exit_code;

conversation::conversation(real::env& env, client_options options)
    : env_(env),
      patience_(options.patience),
      me_(env, std::move(options), *this),
      display_due_(env.get_executor()),
      running_(env.get_executor()) {}

awaitable<exit_code> conversation::run() {
  running_.spawn(me_.run());
  running_.spawn(write());
  running_.spawn(read_to_end());
  co_await running_.join_passing_cancellation();
  const std::size_t unsent = me_.unsent();
  const std::size_t unanswered = me_.pending() - unsent;
  if (unanswered != 0) spdlog::warn("{} messages are not answered: they may be in the order or not", unanswered);
  if (unsent != 0) spdlog::warn("{} messages are not delivered: no node took them", unsent);
  if (!me_.has_history()) spdlog::warn("No node has sent the history");
  if (lost_answers_ || unanswered != 0) co_return exit_code::outcome_unknown;
  const bool has_failed = scrollback_.failed() != 0 || has_unsaid_lines_ || unsent != 0 || !me_.has_history();
  co_return has_failed ? exit_code::unreachable : exit_code::ok;
}

awaitable<void> conversation::read_to_end() {
  co_await read();
  leave();
}

void conversation::say(std::string text) {
  if (!examples::json_bytes(text).is_string()) text = printable(text);  // nodes accept only UTF-8
  if (text.size() > max_text_bytes) {
    return refuse(fmt::format("not sent: {} bytes, and {} at most", text.size(), max_text_bytes));
  }
  scrollback_.say(me_.say(text), text);
  display_due_.notify_all();
}

awaitable<bool> conversation::obey(std::string line) {
  typed wanted;
  try {
    wanted = parse_typed(line);
  } catch (const std::invalid_argument& error) {
    misspelt(line, printable(error.what()));
    co_return false;
  }
  switch (wanted.is) {
    case wish::nothing: break;
    case wish::say: say(wanted.text); break;
    case wish::retry:
      for (const std::string& each : scrollback_.take_failed()) say(each);
      break;
    case wish::who: {
      const std::string all = co_await who();
      show(all);
      break;
    }
    case wish::help: show(std::string(typed_help)); break;
    case wish::quit: co_return true;
    case wish::history:
      try {
        bool is_empty = true;
        const std::function<void(const ordered_message&)> add = [&](const ordered_message& each) {
          is_empty = false;
          show(to_line(each));
        };
        const index_t missing = co_await me_.history(wanted.count, add);
        if (is_empty && missing == 0) show("there are no messages yet");
        if (missing != 0) show(fmt::format("node_{} does not have the newest {} yet", cluster_.node, missing));
      } catch (const std::system_error& error) {
        if (is_cancelled(error.code())) throw;
        refuse("the history is unavailable or incomplete: " + printable(error.what()));
      }
      break;
  }
  co_return false;
}

void conversation::on_outcome(std::uint64_t which, const outcome& of) {
  if (of.is == outcome::fate::unknown) lost_answers_ = true;
  scrollback_.on_outcome(which, of);
  display_due_.notify_all();
}

void conversation::heard(const event& what) {
  if (const auto* const more = std::get_if<ordered_message>(&what)) scrollback_.heard(*more);
  if (const auto* const less = std::get_if<truncated>(&what)) scrollback_.heard(*less);
  display_due_.notify_all();
}

void conversation::cluster(const node_status& seen) {
  cluster_ = seen;
  display_due_.notify_all();
}

void conversation::connection(const link_report& now) {
  connection_ = now;
  if (now.state != link_state::up) cluster_ = node_status();
  display_due_.notify_all();
}

std::string conversation::place(bool in_short) const {
  if (connection_.state != link_state::up) {
    if (!connection_.error) return "connecting to " + connection_.where.to_string();
    return in_short ? "no connection" : "no connection: " + printable(connection_.text);
  }
  if (cluster_.node == 0) return "connected to " + connection_.where.to_string();
  const std::string where = in_short ? "" : fmt::format(" ({})", connection_.where.to_string());
  const std::string text = fmt::format("at node_{}{}, ", cluster_.node, where);
  if (!cluster_.trouble.empty()) return text + printable(cluster_.trouble);
  return text + (cluster_.leader == 0 ? "no leader" : fmt::format("leader node_{}", cluster_.leader));
}

std::string conversation::here() const {
  if (connection_.state != link_state::up || cluster_.clients.empty()) return "";
  std::string text = " · here:";
  for (const client_status& each : cluster_.clients) text += fmt::format(" {}", each.id);
  return cluster_.clients.size() < most_listed_clients ? text : text + " …";
}

awaitable<std::string> conversation::who() {
  std::vector<client_status> clients;
  try {
    clients = co_await me_.people();
  } catch (const std::system_error& error) {
    if (is_cancelled(error.code())) throw;  // place() shows any other error
  }
  std::string text = place();
  for (const member_status& each : cluster_.members) {
    text += fmt::format("\nnode_{} {}{}", each.id, printable(each.where), each.connected ? "" : ", not reached");
    const char* separator = ": ";
    for (const client_status& one : clients) {
      if (one.at != each.id) continue;
      text += separator + std::to_string(one.id);
      separator = " ";
    }
  }
  co_return text;
}

// --- lines

constexpr std::size_t longest_line = max_text_bytes + 1;  // a message that begins with a slash is typed with two

line_conversation::line_conversation(real::env& env, client_options options)
    : conversation(env, std::move(options)), input_(env.get_executor(), "> ", {}, longest_line) {}

awaitable<void> line_conversation::read() {
  for (;;) {
    const bool goes_on = co_await is_ordered_in_time();
    if (!goes_on) {
      spdlog::error("no node accepts messages: the rest of the input is not read");
      break;
    }
    std::optional<std::string> line;
    try {
      line = co_await input_.next();
    } catch (const examples::line_too_long&) {
      refuse(fmt::format("not sent: a line has more than {} bytes", max_text_bytes));
      continue;
    }
    if (!line) break;
    if (line->starts_with("/history") || line->starts_with("/who")) co_await me_.wait_until_connected();
    const bool quits = co_await obey(std::move(*line));
    if (quits) break;
  }
  // A script needs the outcome of each message that it has piped in.
  running_.spawn(leave_when_quiet());
  while (scrollback_.pending() != 0 || !me_.has_history()) (void)co_await display_due_.wait();
}

/// Waits until few enough messages are in flight. @return false if no node orders them.
awaitable<bool> line_conversation::is_ordered_in_time() {
  const std::size_t failed = scrollback_.failed();
  while (me_.pending() >= most_pending && scrollback_.failed() == failed) (void)co_await display_due_.wait();
  co_return scrollback_.failed() == failed;
}

/// The client expires unsent messages before this times out, so the remaining ones were sent and not answered.
awaitable<void> line_conversation::leave_when_quiet() {
  moved_ = env_.now();
  real::timer quiet(env_);
  while (moved_ + patience_ > env_.now()) {
    quiet.expires_at(moved_ + patience_);
    (void)co_await quiet.wait();
  }
  leave();
}

awaitable<void> line_conversation::write() {
  for (std::error_code ended;;) {
    if (!unwritten_.empty()) print(std::exchange(unwritten_, {}));
    if (ended) co_return;
    ended = co_await display_due_.wait();
  }
}

// If the output is closed, the client still sends all its input, and then exits.
void line_conversation::print(std::string lines) {
  if (!has_reader_) return;
  std::string why = "its reader has gone";
  try {
    return input_.print(lines);
  } catch (const examples::exit_error&) {
  } catch (const std::system_error& error) {
    why = error.code().message();
    has_unsaid_lines_ = true;
  }
  has_reader_ = false;
  examples::discard_out();
  spdlog::warn("Standard output has ended ({}); the input is still sent", why);
  running_.spawn(leave_when_quiet());
}

void line_conversation::show(const std::string& lines) {
  unwritten_ += lines + "\n";
  display_due_.notify_all();
}

// A script learns of the refusal from the exit code.
void line_conversation::refuse(const std::string& why) {
  has_unsaid_lines_ = true;
  show(why);
}

// A piped log may have lines such as "/home is full". Only a single word is taken for a misspelt command.
void line_conversation::misspelt(const std::string& line, const std::string& why) {
  const std::string word = line.substr(0, line.find(' '));
  if (word == line || is_command(word)) return refuse(why);
  say(line);
}

void line_conversation::on_outcome(std::uint64_t which, const outcome& of) {
  moved_ = env_.now();
  show(to_line(of));
  conversation::on_outcome(which, of);
}

void line_conversation::heard(const event& what) {
  if (const auto* const more = std::get_if<ordered_message>(&what)) show(to_line(*more));
  if (const auto* const less = std::get_if<truncated>(&what)) show(to_line(*less));
  if (me_.pending() == 0) moved_ = env_.now();  // the rest is ordered and has yet to be received
  conversation::heard(what);
}

void line_conversation::cluster(const node_status& seen) {
  conversation::cluster(seen);
  log_place();
}

void line_conversation::connection(const link_report& now) {
  conversation::connection(now);
  if (now.state == link_state::waiting) log_place();
}

// Logs only the first of a series of failed attempts.
void line_conversation::log_place() {
  const std::string now = place();
  const bool is_up = now.starts_with("at ");
  if (has_logged_ && (is_up ? now == logged_place_ : logged_place_.empty())) return;
  has_logged_ = true;
  logged_place_ = is_up ? now : "";
  spdlog::log(is_up ? spdlog::level::info : spdlog::level::warn, "{}", now);
}

}  // namespace lockstep::chat
