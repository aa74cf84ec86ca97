// raft_ctl watch: prints a key's changes from any reachable endpoint.
#include "kit/kv/kv_codec.hpp"
#include "kit/output.hpp"
#include "kit/watch_outage.hpp"
#include "raft_replication/ctl.hpp"
#include "raft_replication/protocol.hpp"
#include "raft_replication/tables.hpp"

#include <lockstep/base/fields.hpp>
#include <lockstep/env/sleep.hpp>
#include <lockstep/raft/client.hpp>

#include <spdlog/spdlog.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;
using examples::exit_code;
using examples::exit_error;
using json = nlohmann::ordered_json;

namespace {

/// Logs the loss of the watched endpoint.
void report(const link_report& now) {
  static bool was_up = false;
  if (std::exchange(was_up, now.state == link_state::up) && now.state == link_state::waiting) {
    spdlog::warn("{}; going on with the next endpoint", examples::escape(now.text));
  }
}

replicated::client_options options_of(const ctl_command& command) {
  replicated::client_options made;
  made.members = command.endpoints;
  made.cluster = command.cluster;
  made.connection = connection_to(command, command.endpoints);
  made.connection.waits_for_server = false;
  made.connection.rpc.silence_limit = 2s;
  made.connection.on_change = report;
  made.watch_patience = command.timeout;
  made.on_watch_outage = examples::log_watch_outage;
  return made;
}

class watcher {
 public:
  watcher(real::env& env, const ctl_command& command)
      : env_(env), command_(command), client_(env, options_of(command)), changes_(client_.watch(command.asked.key)) {}

  awaitable<void> run() {
    const time_point give_up = env_.now() + (command_.keeps_trying ? command_.timeout : duration(0));
    bool is_known = false;
    bool has_warned = false;
    for (;;) {
      std::string trouble;
      try {
        co_await print_next();
        is_known = true;
        has_warned = false;
      } catch (const exit_error& error) {
        if (error.code() != exit_code::unreachable && error.code() != exit_code::outcome_unknown) throw;
        trouble = error.what();
      }
      if (trouble.empty()) continue;
      if (!is_known && env_.now() >= give_up) throw exit_error(exit_code::unreachable, trouble);
      if (!std::exchange(has_warned, true)) {
        spdlog::warn("no endpoint can be watched, retrying: {}", examples::escape(trouble));
      }
      co_await sleep_for(env_, 500ms);
    }
  }

 private:
  /// Prints the next change, or reads the key's current value after a gap.
  awaitable<void> print_next() {
    if (must_read_) co_await read_current();
    std::error_code ended;
    replicated::watched<replicated::published_change> next;
    try {
      next = co_await changes_.next();
    } catch (const std::system_error& error) {
      ended = error.code();
    }
    if (ended == errc::unknown_method) co_return co_await watch_older();
    if (ended == errc::closed) throw exit_error(exit_code::unreachable, changes_.line().why_down());
    if (ended) throw std::system_error(ended);
    must_read_ = !next.change;
    if (!next.change) co_return;
    const auto became = raft::kv::decode_result(as_bytes(next.change->body));
    if (!became) throw exit_error(exit_code::failure, "malformed answer");
    take(next.index, became->is == raft::kv::outcome::ok, became->value, /*gap=*/false);
  }

  /// Watches a node of an older release, which sends only new changes and cannot resume.
  awaitable<void> watch_older() {
    const std::shared_ptr<rpc_peer> node = co_await changes_.line().connection(time_point::max());
    if (!node) throw exit_error(exit_code::unreachable, changes_.line().why_down());
    rpc_stream items = co_await node->open_stream(watch_method, as_bytes(command_.asked.key));
    co_await read_current();
    while (const std::optional<bytes_view> item = co_await items.next()) {
      field_reader from(*item);
      const auto index = from.number<std::uint64_t>();
      const bool is_there = from.number<std::uint8_t>() != 0;
      const std::string_view value = from.text();
      take(index, is_there, value, from.left() != 0 && from.number<std::uint8_t>() != 0);
    }
    spdlog::warn("changes may be missing in between");
  }

  awaitable<void> read_current() {
    request get;
    get.what = verb::get;
    get.key = command_.asked.key;
    const reply now = co_await ask(changes_.line(), get, command_.timeout);
    if (!now.ok() && now.code != reply_code::absent) throw exit_error(exit_code::unreachable, now.words);
    must_read_ = false;
    const bool differs = now.ok() ? now.index > index_ : is_there_;
    if (std::exchange(has_begun_, true) && differs) print(now, /*gap=*/true);
    index_ = std::max(index_, now.index);
    is_there_ = now.ok();
  }

  void take(index_t index, bool is_there, std::string_view value, bool gap) {
    if (index != 0 && index <= index_) return;  // the last read already covered it
    reply change;
    change.index = index;
    change.code = is_there ? reply_code::ok : reply_code::absent;
    if (is_there) change.value = std::string(value);
    print(change, gap);
    index_ = std::max(index, index_);
    is_there_ = is_there;
  }

  void print(const reply& change, bool gap) const {
    if (gap) spdlog::warn("changes may be missing before the next one");
    request shown_as;
    shown_as.what = verb::get;
    shown_as.key = command_.asked.key;
    std::string line;
    if (command_.json) {
      json event = as_json(command_, change);
      if (gap) event["gap"] = true;
      line = json_text(event);
    } else {
      line = describe(shown_as, change);
    }
    examples::write_out(line + "\n");
    examples::flush_out();
  }

  real::env& env_;
  const ctl_command& command_;
  raft::client client_;
  replicated::watch changes_;
  bool must_read_ = false;
  // The key's last printed state, or its state when the watch began.
  bool has_begun_ = false;
  index_t index_ = 0;
  bool is_there_ = false;
};

}  // namespace

awaitable<void> watch(real::env& env, const ctl_command& command, exit_code&) {
  watcher all(env, command);
  co_await all.run();
}

}  // namespace lockstep::raft_replication
