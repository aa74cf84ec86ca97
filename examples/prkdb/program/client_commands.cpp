// prkdb put, get, del, scan, watch, state, health, promote and bench.

#include "common/converse.hpp"
#include "common/logging.hpp"
#include "common/value_argument.hpp"
#include "load/bench.hpp"
#include "load/flags.hpp"
#include "prkdb/node/protocol.hpp"
#include "prkdb/program/bench.hpp"
#include "prkdb/program/commands.hpp"
#include "prkdb/program/connection_flags.hpp"

#include <fmt/format.h>
#include <unistd.h>

namespace lockstep::prkdb {
using namespace examples;

namespace {

struct client_flags : connection_flags {
  std::string collection, key, value, from, to;
  std::optional<index_t> if_version;
  freshness fresh;
  std::optional<write_token> since;
  std::uint64_t limit = UINT64_MAX;
  bool resyncs = false;
  load::options bench;

  [[nodiscard]] std::shared_ptr<endpoint> database(env& in) const {
    std::vector<std::shared_ptr<endpoint>> parts;
    for (const std::string& each : addresses) parts.push_back(connect(in, each, options));
    return partitions(std::move(parts));
  }
  [[nodiscard]] client one_node(env& in) const {
    if (addresses.size() != 1 || addresses[0].find(',') != std::string::npos)
      throw usage_error("--addr: this command is for one node");
    return {in, addresses[0], options};
  }
};

/// Uses JSON escapes for characters that a terminal would interpret or hide.
std::string for_terminal(const std::string& json_line) {
  static const bool is_terminal = ::isatty(STDOUT_FILENO) != 0;
  if (!is_terminal || escape(json_line).find("\\x") == std::string::npos) return json_line;
  return nlohmann::ordered_json::parse(json_line).dump(-1, ' ', true);
}

void print_item(const client_flags& flags, const item& one, const std::string& text_before) {
  if (flags.prints_json()) return write_out(for_terminal(one.line()) + "\n");
  write_out(text_before + (one.value.empty() ? "removed" : for_terminal(one_line(one.value))) + "\n");
}

awaitable<void> write_one(env& in, const client_flags& flags, std::optional<std::string> value) {
  write_batch batch(1);
  batch[0] = {flags.collection, flags.key, std::move(value), flags.if_version};
  const auto db = flags.database(in);
  const write_token written = co_await db->write(batch);
  if (!flags.prints_json()) co_return write_out(written.text() + "\n");
  const index_t version = written.positions.at(partition_of(flags.key, written.positions.size())).index;
  report().add("Token", written.text()).add("Version", version).print(flags.format);
}
awaitable<void> run_put(env& in, const client_flags& flags) { return write_one(in, flags, flags.value); }
awaitable<void> run_del(env& in, const client_flags& flags) { return write_one(in, flags, std::nullopt); }

awaitable<void> run_get(env& in, const client_flags& flags) {
  const auto db = flags.database(in);
  const page found = co_await db->get(flags.collection, flags.key, flags.fresh);
  if (found.staleness != duration(0) && flags.fresh.after == beginning && !flags.fresh.latest) {
    spdlog::info("this follower's copy is {} old",
                 format_duration(std::chrono::ceil<std::chrono::milliseconds>(found.staleness)));
  }
  if (found.items.empty())
    throw exit_error(exit_code::negative, flags.collection + " " + flags.key + " does not exist");
  print_item(flags, found.items[0], "");
}

awaitable<void> run_scan(env& in, const client_flags& flags) {
  check_name("collection", flags.collection);
  const auto db = flags.database(in);
  scan_request asked{.collection = flags.collection, .from = flags.from, .to = flags.to, .fresh = flags.fresh};
  for (std::uint64_t left = flags.limit; left != 0;) {
    asked.limit = static_cast<std::uint32_t>(std::min<std::uint64_t>(left, asked.limit));
    const page found = co_await db->scan(asked);
    for (const item& each : found.items) print_item(flags, each, escape(each.key) + "\t");
    left = found.has_more ? left - found.items.size() : 0;
    asked.resume = found.resume;
  }
}

/// Keeps retrying while a node is unreachable.
awaitable<page> next_changes(env& in, const client_flags& flags, feed& changes) {
  for (bool has_told = false;;) {
    try {
      co_return co_await changes.next();
    } catch (const error& why) {
      if (needs_resync(why) && !flags.resyncs) throw error(why.kind(), std::string(why.what()) + " (--resync)");
      if (needs_resync(why)) {
        spdlog::warn("{}: all records follow", escape(why.what()));
        write_out(flags.prints_json() ? "{\"resync\":true}\n" : "resync\n");
        changes.resync();
        continue;
      }
      if (why.kind() != fault::unavailable) throw;
      if (!std::exchange(has_told, true)) spdlog::warn("{}; retrying", escape(why.what()));
    }
    co_await sleep_for(in, std::chrono::seconds(1));
  }
}

awaitable<void> run_watch(env& in, const client_flags& flags) {
  check_name("collection", flags.collection);
  const auto db = flags.database(in);
  const write_token now = co_await db->current_token();
  feed changes(*db, {flags.collection, flags.since.value_or(now), 1000, std::chrono::seconds(10)});
  spdlog::info("watching after {}", changes.token().text());
  for (std::uint64_t left = flags.limit;;) {
    const page found = co_await next_changes(in, flags, changes);
    for (const item& each : found.items) {
      print_item(flags, each, each.token.text() + "\t" + escape(each.key) + "\t");
      if (--left == 0) co_return;
    }
    flush_out();
  }
}

awaitable<void> print_status(env& in, const client_flags& flags, method part) {
  client asked = flags.one_node(in);
  const std::string answer = co_await asked.call(part, std::string());
  const auto told = nlohmann::ordered_json::parse(answer);
  report shown;
  for (const auto& each : told.items()) {
    std::string label = CLI::detail::find_and_replace(each.key(), "_", " ");
    label[0] = static_cast<char>(std::toupper(label[0]));
    if (flags.prints_json() || !each.value().empty()) shown.add(label, each.value());
  }
  shown.print(flags.format);
  if (!told.value("healthy", true)) throw exit_error(exit_code::negative, "");
}
awaitable<void> run_state(env& in, const client_flags& flags) { return print_status(in, flags, method::state); }
awaitable<void> run_health(env& in, const client_flags& flags) { return print_status(in, flags, method::health); }

awaitable<void> run_promote(env& in, const client_flags& flags) {
  client asked = flags.one_node(in);
  (void)co_await asked.call(method::promote, std::string());
  co_await run_state(in, flags);
}

void run_bench(const client_flags& flags) {
  check_name("collection", flags.collection);
  check_key(flags.bench.prefix);
  const bench_target target{fmt::format("{}, collection {}", fmt::join(flags.addresses, " and "), flags.collection),
                            flags.collection, flags.fresh};
  load::bench(flags.bench, flags.format, [&](env& in) { return bench_connection_to(flags.database(in), target); });
}

write_token parse_token(std::string_view text) try { return write_token::parse(text); } catch (const error& why) {
  throw std::invalid_argument(why.what());
}

// Adds a command, and then the flags that several commands have.
class client_command {
 public:
  client_command(program& to, const char* name, const char* description, const example& shown,
                 awaitable<void> (*work)(env&, const client_flags&))
      : client_command(to, name, description, shown,
                       [work](const client_flags& given) { run_client([&](env& in) { return work(in, given); }); }) {}

  /// For a command that runs its own event loop.
  client_command(program& to, const char* name, const char* description, const example& shown,
                 const std::function<void(const client_flags&)>& work)
      : app(to.add_command(to.root(), name, description, {shown}, action_of([given = flags, work] {
                             given->complete();
                             given->fresh.wait = given->options.timeout;
                             work(*given);
                           }))) {
    flags->add_to(app, "Nodes to try; repeat the flag for each partition");
  }

  client_command& of_key() {
    add_collection();
    add_option(app, "key", flags->key, "The record's key")->required();
    return *this;
  }
  client_command& of_many() {
    add_collection();
    add_parsed(
        app, "--limit", flags->limit, [](std::string_view text) { return parse_number(text, 1, UINT64_MAX); }, "N",
        "End after so many");
    return *this;
  }
  void writes() {
    add_parsed(
        app, "--if-version", flags->if_version, [](std::string_view text) { return parse_number(text, 0, UINT64_MAX); },
        "N", "Only if the record has this version; 0: only if it is missing");
  }
  void reads() {
    add_parsed(app, "--after", flags->fresh.after, parse_token, "TOKEN", "Wait until the node has this write");
    add_duration(app, "--max-staleness", flags->fresh.max_staleness, "Fail if the node lags by more");
    add_flag(app, "--latest", flags->fresh.latest, "See all acknowledged writes");
  }

  const std::shared_ptr<client_flags> flags = std::make_shared<client_flags>();
  CLI::App& app;

 private:
  void add_collection() { add_option(app, "collection", flags->collection, "The collection's name")->required(); }
};

}  // namespace

void add_client_commands(program& to) {
  client_command put(to, "put", "Write a record, and print the write's token.",
                     {"an order", R"(prkdb put order 11 '{"cents": 250}')"}, run_put);
  put.of_key().writes();
  add_value(to, put.app, "value", put.flags->value, {max_value_bytes, "A JSON object; - reads standard input"});
  client_command(to, "get", "Print a record.", {"with its version", "prkdb get order 11 -o json"}, run_get)
      .of_key()
      .reads();
  client_command(to, "del", "Remove a record, and print the write's token.",
                 {"unless it has changed", "prkdb del order 11 --if-version 12"}, run_del)
      .of_key()
      .writes();

  client_command scan(to, "scan", "Print records in the order of their keys.",
                      {"four orders", "prkdb scan order --from 3 --to 6"}, run_scan);
  scan.of_many().reads();
  add_option(scan.app, "--from", scan.flags->from, "The first key")->type_name("KEY");
  add_option(scan.app, "--to", scan.flags->to, "The last key")->type_name("KEY");

  client_command changes(to, "watch", "Print changes as they come.",
                         {"from the beginning", "prkdb watch order --since 0"}, run_watch);
  add_parsed(changes.of_many().app, "--since", changes.flags->since, parse_token, "TOKEN",
             "Begin after this write, not now; 0: at the beginning");
  add_flag(changes.app, "--resync", changes.flags->resyncs,
           "When changes are no longer kept, print all records and go on");

  const client_command state(to, "state", "Print a node's role and progress.",
                             {"of a follower", "prkdb state --addr localhost:8081"}, run_state);
  const client_command health(to, "health", "Print a node's health; exit code 1 if it is unhealthy.",
                              {"as JSON", "prkdb health -o json"}, run_health);
  const client_command promote(to, "promote", "Make a follower the leader.",
                               {"when the leader is lost", "prkdb promote --addr localhost:8081"}, run_promote);

  const client_command bench(to, "bench", load::description,
                             {"ten seconds of puts and gets", "prkdb bench --addr localhost:8080"}, run_bench);
  load::add_flags(to, bench.app, bench.flags->bench, {empty_bench_record.size(), max_value_bytes});
  bench.flags->collection = "bench";
  add_option(bench.app, "--collection", bench.flags->collection, "The only collection that is written")
      ->type_name("NAME")
      ->capture_default_str();
  add_flag(bench.app, "--latest", bench.flags->fresh.latest, "Gets see all acknowledged writes");
}

}  // namespace lockstep::prkdb
