#include "raft_replication/shell.hpp"

#include "raft_replication/tables.hpp"

#include <fmt/format.h>

#include <stdexcept>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;

shell::shell(real::env& env, replica& of, duration timeout)
    : env_(env),
      replica_(of),
      timeout_(timeout),
      input_(env.get_executor(), fmt::format("raft {}> ", of.options().id), command_names()) {}

awaitable<bool> shell::run() {
  std::exception_ptr failure;
  bool exit_requested = false;
  try {
    if (input_.interactive()) print("HELP lists the commands.");
    for (;;) {
      std::optional<std::string> line;
      try {
        line = co_await input_.next();
      } catch (const examples::line_too_long& error) {
        print(std::string("ERROR ") + error.what());
        continue;
      }
      if (!line) break;
      exit_requested = co_await execute(std::move(*line));
      if (exit_requested) break;
    }
  } catch (...) {
    failure = std::current_exception();  // rethrown when the watches have ended
  }
  for (auto& [key, each] : watches_) each->cancel();
  co_await this_coro::reset_cancellation_state();
  for (auto& [key, each] : watches_) co_await each->join();
  if (failure) std::rethrow_exception(failure);
  co_return exit_requested;
}

void shell::print(const std::string& lines) { input_.print(lines + "\n"); }

// Returns true for EXIT.
awaitable<bool> shell::execute(std::string line) {
  request asked;
  try {
    const std::vector<std::string> words = split_words(line);
    if (words.empty()) co_return false;
    asked = parse_command(words);
  } catch (const std::invalid_argument& error) {
    print(std::string("ERROR ") + error.what());
    co_return false;
  }
  switch (asked.what) {
    case verb::exit: co_return true;
    case verb::help: print(help_text()); co_return false;
    case verb::status: {
      const auto status = co_await replica_.status_with_lags(500ms);
      print(status_table(status));
      co_return false;
    }
    case verb::watch: begin_watch(asked.key); co_return false;
    case verb::unwatch: co_await end_watch(asked.key); co_return false;
    default: co_await send_request(asked); co_return false;
  }
}

void shell::begin_watch(const std::string& key) {
  auto& group = watches_[key];
  if (!group) {
    group = std::make_unique<task_group>(env_.get_executor());
    group->spawn(watch(key));
  }
  print("OK watching; UNWATCH ends it");
}

awaitable<void> shell::end_watch(const std::string& key) {
  const auto found = watches_.find(key);
  if (found == watches_.end()) {
    print("ERROR that key is not being watched");
    co_return;
  }
  const std::unique_ptr<task_group> ending = std::move(found->second);
  watches_.erase(found);
  ending->cancel();
  co_await ending->join();
  print("OK");
}

awaitable<void> shell::send_request(const request& asked) {
  task_group reporting(env_.get_executor());
  const bool local = asked.stale || asked.what == verb::members || asked.what == verb::snapshot;
  if (!local) reporting.spawn(report_no_leader());
  std::exception_ptr failure;
  reply answer;
  try {
    answer = co_await replica_.carry_out(asked, timeout_);
  } catch (...) {
    failure = std::current_exception();  // rethrown when the reporting has ended
  }
  reporting.cancel();
  co_await this_coro::reset_cancellation_state();
  co_await reporting.join();
  if (failure) std::rethrow_exception(failure);
  const bool tabular = answer.ok() && asked.what == verb::members;
  print(tabular ? members_table(nlohmann::ordered_json::parse(answer.words)) : describe(asked, answer));
}

// Runs beside a pending command, and reports every two seconds that there is no leader.
awaitable<void> shell::report_no_leader() {
  for (time_point next{};;) {
    const std::string none = replica_.leaderless();
    const time_point now = env_.now();
    if (!none.empty() && now >= next) {
      const std::string missing = next == time_point() ? replica_.too_few() : std::string();
      print(none + "; retrying");
      if (!missing.empty()) print(missing);
      next = now + 2s;
    }
    const time_point until = none.empty() ? now + 1h : next;
    const std::error_code closed = co_await replica_.changed(until);
    if (closed) co_return;
  }
}

awaitable<void> shell::watch(std::string key) {
  key_watch watching(env_, replica_.keys(), key);
  request shown;
  shown.what = verb::get;
  shown.key = key;
  for (;;) {
    key_change change = co_await watching.next();
    reply now;
    now.code = change.value ? reply_code::ok : reply_code::absent;
    now.value = std::move(change.value);
    if (change.gap) print("WATCH " + as_word(key) + ": changes may be missing here");
    print("WATCH " + describe(shown, now));
  }
}

}  // namespace lockstep::raft_replication
