// The client's commands: put, get, del, status and bench.
#include "client.hpp"
#include "kit/converse.hpp"
#include "kit/load/bench.hpp"
#include "kit/value_argument.hpp"
#include "program.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::sharded_kv {
namespace {

using examples::exit_code;
using examples::exit_error;
using raft::kv::operation;

/// @return the value; nothing if the key is absent. @throws exit_error
awaitable<std::optional<std::string>> carry_out(client<real::env>& store, raft::kv::command wanted, duration limit) {
  answer got = co_await store.ask(wanted, limit);
  if (got.is == verdict::unknown) throw exit_error(exit_code::outcome_unknown, got.text + "; outcome unknown");
  if (got.is != verdict::done) {
    throw exit_error(got.is == verdict::refused ? exit_code::usage : exit_code::unreachable,
                     got.text + "; nothing was changed");
  }
  if (got.outcome == raft::kv::outcome::absent) co_return std::nullopt;
  co_return std::move(got.text);
}

awaitable<void> ask_and_print(real::env& env, const command_line& given, raft::kv::command wanted) {
  client<real::env> store(env, given.cluster, given.machines);
  const std::optional<std::string> value = co_await carry_out(store, wanted, given.timeout);
  if (!value) throw exit_error(exit_code::negative, "key not found");
  if (wanted.op == operation::get) {
    examples::write_value(*value, given.file);
  } else {
    examples::write_out("OK\n");
  }
}

awaitable<void> describe_machines(real::env& env, const command_line& given, nlohmann::ordered_json& into) {
  client<real::env> store(env, given.cluster, given.machines);
  for (const auto& [id, where] : given.machines) {
    nlohmann::ordered_json& row = into.emplace_back();
    row["id"] = id;
    row["address"] = where.to_string();
    try {
      const std::vector<node_id> leaders = co_await store.leaders(id, given.timeout);
      row["id"] = store.id_of(id);
      row["shards"] = leaders.size();
      row["leads"] = std::count(leaders.begin(), leaders.end(), store.id_of(id));
      row["without_leader"] = std::count(leaders.begin(), leaders.end(), 0);
      const std::string why = co_await store.not_ready(id, given.timeout);
      if (!why.empty()) row["not_ready"] = why;
    } catch (const std::runtime_error& error) {
      row["error"] = error.what();
    }
  }
  // If the endpoints are not in the order of the ids, a machine that does not answer has no known id.
  const auto is_in_place = [&](const auto& machine) { return store.id_of(machine.first) == machine.first; };
  if (std::all_of(given.machines.begin(), given.machines.end(), is_in_place)) co_return;
  for (nlohmann::ordered_json& row : into) {
    if (!row.contains("shards")) row["id"] = 0;
  }
}

class bench_client final : public load::client {
 public:
  bench_client(sharded_kv::client<real::env>& store, duration limit) : store_(store), limit_(limit) {}

  awaitable<void> put(std::string_view key, std::string_view value) override {
    (void)co_await send(operation::put, key, value);
  }
  awaitable<bool> get(std::string_view key) override { return send(operation::get, key, {}); }
  awaitable<void> remove(std::string_view key) override { (void)co_await send(operation::del, key, {}); }

 private:
  awaitable<bool> send(operation op, std::string_view key, std::string_view value) {
    const raft::kv::command wanted{op, key, value, {}};
    const std::optional<std::string> found = co_await carry_out(store_, wanted, limit_);
    co_return found.has_value();
  }

  sharded_kv::client<real::env>& store_;
  const duration limit_;
};

class bench_connection final : public load::connection {
 public:
  bench_connection(real::env& env, const command_line& given)
      : given_(given), store_(env, given.cluster, given.machines) {}

  awaitable<std::string> open() override {
    const raft::kv::command probe{operation::get, "bench", {}, {}};
    (void)co_await carry_out(store_, probe, given_.timeout);
    co_return fmt::format("{} machines", given_.machines.size());
  }
  std::unique_ptr<load::client> make_client() override {
    return std::make_unique<bench_client>(store_, given_.timeout);
  }

 private:
  const command_line& given_;
  client<real::env> store_;
};

}  // namespace

exit_code ask(const command_line& given, operation op) {
  const raft::kv::command wanted{op, given.key, given.value, {}};
  if (!wanted.sound()) throw examples::usage_error("a key has from 1 byte to 64 KiB");
  examples::run_client([&](real::env& env) { return ask_and_print(env, given, wanted); });
  return exit_code::ok;
}

exit_code print_status(const command_line& given) {
  nlohmann::ordered_json machines = nlohmann::ordered_json::array();
  examples::run_client([&](real::env& env) { return describe_machines(env, given, machines); });
  const bool as_json = given.format == examples::output_format::json;
  if (as_json) examples::write_out(examples::json_text(machines, 2) + "\n");
  bool is_healthy = true;
  for (const nlohmann::ordered_json& row : machines) {
    is_healthy = is_healthy && row.value("without_leader", -1) == 0 && !row.contains("not_ready");
    const std::string state = row.contains("error")
                                  ? row.value("error", "")
                                  : fmt::format("leads {} of {} shards; {} have no leader", row.value("leads", 0),
                                                row.value("shards", 0), row.value("without_leader", 0));
    const std::string id = row["id"] == 0 ? "?" : row["id"].dump();
    std::string line = fmt::format("{} at {}: {}", id, row.value("address", ""), state);
    if (row.contains("not_ready")) line += "; not ready: " + row.value("not_ready", "");
    if (!as_json) examples::write_out(examples::escape(line) + "\n");
  }
  return is_healthy ? exit_code::ok : exit_code::negative;
}

exit_code bench(const command_line& given) {
  load::bench(given.bench, given.format,
              [&](real::env& env) { return std::make_unique<bench_connection>(env, given); });
  return exit_code::ok;
}

}  // namespace lockstep::sharded_kv
