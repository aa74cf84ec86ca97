// prkdb put, get, del, scan, collections, watch, state, health, promote and bench.

#include "kit/load/bench.hpp"
#include "kit/logging.hpp"
#include "kit/value_argument.hpp"
#include "prkdb/node/protocol.hpp"
#include "prkdb/program/bench.hpp"
#include "prkdb/program/client_command.hpp"

#include <fmt/format.h>
#include <unistd.h>

namespace lockstep::prkdb {
using namespace examples;

namespace {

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
  const auto owner = flags.client_of(in, flags.addresses[partition_of(flags.key, flags.addresses.size())]);
  const versioned_write written = co_await owner->write_with_version(batch);
  if (!flags.prints_json()) co_return write_out(written.token.text() + "\n");
  report().add("Token", written.token.text()).add("Version", written.version).print(flags.format);
}
awaitable<void> run_put(env& in, const client_flags& flags) { return write_one(in, flags, flags.value); }
awaitable<void> run_del(env& in, const client_flags& flags) { return write_one(in, flags, std::nullopt); }

awaitable<void> run_get(env& in, const client_flags& flags) {
  const auto db = flags.database(in);
  const page found = co_await db->get(flags.collection, flags.key, flags.fresh);
  tell_staleness(found, flags.fresh);
  if (found.items.empty())
    throw exit_error(exit_code::negative, flags.collection + " " + flags.key + " does not exist");
  print_item(flags, found.items[0], "");
}

awaitable<void> run_scan(env& in, const client_flags& flags) {
  check_name("collection", flags.collection);
  const auto db = flags.database(in);
  scan_request asked{.collection = flags.collection, .from = flags.from, .to = flags.to, .fresh = flags.fresh};
  asked.keep_to_prefix(flags.prefix);
  for (std::uint64_t left = flags.limit; left != 0;) {
    asked.limit = static_cast<std::uint32_t>(std::min<std::uint64_t>(left, asked.limit));
    const page found = co_await db->scan(asked);
    for (const item& each : found.items) print_item(flags, each, escape(each.key) + "\t");
    left = found.has_more ? left - found.items.size() : 0;
    asked.resume = found.resume;
  }
}

awaitable<void> run_collections(env& in, const client_flags& flags) {
  const auto db = flags.database(in);
  const std::vector<std::string> names = co_await db->collections(flags.fresh);
  if (flags.prints_json()) co_return report().add("Collections", names).print(flags.format);
  for (const std::string& each : names) write_out(escape(each) + "\n");
}

/// Keeps retrying while a node is unreachable.
awaitable<page> next_changes(env& in, const client_flags& flags, feed& changes) {
  for (bool has_told = false;;) {
    try {
      page found = co_await changes.next();
      if (has_told) spdlog::info("the watch has resumed");
      co_return found;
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

awaitable<void> print_status(env& in, const client_flags& flags, method part, const std::string* loss = nullptr) {
  client asked = flags.one_node(in);
  const std::string answer = co_await asked.call(part, std::string());
  const auto told = nlohmann::ordered_json::parse(answer);
  report shown;
  for (const auto& each : told.items()) {
    std::string label = CLI::detail::find_and_replace(each.key(), "_", " ");
    label[0] = static_cast<char>(std::toupper(label[0]));
    if (flags.prints_json() || !each.value().empty()) shown.add(label, each.value());
  }
  if (loss && flags.prints_json()) shown.add("Possible loss", nlohmann::ordered_json(*loss));
  shown.print(flags.format);
  if (!told.value("healthy", true)) throw exit_error(exit_code::negative, "");
}
awaitable<void> run_state(env& in, const client_flags& flags) { return print_status(in, flags, method::state); }
awaitable<void> run_health(env& in, const client_flags& flags) { return print_status(in, flags, method::health); }

awaitable<void> run_promote(env& in, const client_flags& flags) {
  client asked = flags.one_node(in);
  const std::string request = to_bytes(promote_request{flags.forces});
  const std::string answer = co_await asked.call(method::promote, request, duration::max());
  const std::string loss =
      answer.empty() ? "the node runs an earlier version of PrkDB, which does not fetch the leader's last writes"
                     : from_bytes<promotion>(answer).loss;
  if (!loss.empty()) spdlog::warn("the promotion may have lost writes: {}", escape(loss));
  co_await print_status(in, flags, method::state, &loss);
}

void run_bench(const client_flags& flags) {
  check_name("collection", flags.collection);
  check_key(flags.bench.prefix);
  const bench_target target{fmt::format("{}, collection {}", fmt::join(flags.addresses, " and "), flags.collection),
                            flags.collection, flags.fresh};
  load::bench(flags.bench, flags.format, [&](env& in) { return bench_connection_to(flags.database(in), target); });
}

}  // namespace

void tell_staleness(const page& found, const freshness& wanted) {
  if (found.staleness == duration(0) || wanted.after != beginning || wanted.latest) return;
  if (found.staleness == unknown_staleness)
    return spdlog::info("this follower's copy is of unknown age: it has not caught up since its start");
  spdlog::info("this follower's copy is {} old",
               format_duration(std::chrono::ceil<std::chrono::milliseconds>(found.staleness)));
}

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
  add_option(scan.app, "--prefix", scan.flags->prefix, "Only text keys that begin with this")->type_name("TEXT");
  client_command(to, "collections", "Print the collections that have records.",
                 {"as JSON", "prkdb collections -o json"}, run_collections)
      .reads();

  client_command changes(to, "watch", "Print changes as they come.",
                         {"from the beginning", "prkdb watch order --since 0"}, run_watch);
  const auto parse_since = [](std::string_view text) {
    return text == "now" ? std::nullopt : std::make_optional(parse_token(text));
  };
  add_parsed(changes.of_many().app, "--since", changes.flags->since, parse_since, "TOKEN",
             "Begin after this write; 0: at the beginning")
      ->default_str("now");
  add_flag(changes.app, "--resync", changes.flags->resyncs,
           "When changes are no longer kept, print all records and go on");

  const client_command state(to, "state", "Print a node's role and progress.",
                             {"of a follower", "prkdb state --endpoints localhost:8081"}, run_state);
  const client_command health(to, "health", "Print a node's health; exit code 1 if it is unhealthy.",
                              {"as JSON", "prkdb health -o json"}, run_health);
  const client_command promote(
      to, "promote", "Make a follower the leader; a leader that answers hands over.",
      {"for maintenance, or when the leader is lost", "prkdb promote --endpoints localhost:8081"}, run_promote);
  add_flag(promote.app, "--force", promote.flags->forces,
           "Go on if too few members answer, or their writes cannot be fetched");

  const client_command bench(to, "bench", load::description,
                             {"ten seconds of puts and gets", "prkdb bench --endpoints localhost:8080"}, run_bench);
  load::add_flags(to, bench.app, bench.flags->bench, {empty_bench_record.size(), max_value_bytes});
  bench.flags->collection = "bench";
  add_option(bench.app, "--collection", bench.flags->collection, "The only collection that is written")
      ->type_name("NAME")
      ->capture_default_str();
  add_flag(bench.app, "--latest", bench.flags->fresh.latest, "Gets see all acknowledged writes");
}

}  // namespace lockstep::prkdb
