// batched_clients CLIENT ADDRESS...: uses raft_nodes through one raft::client, with requests that overlap and so travel
// in batches. Prints each operation as a line for check/main.go, until SIGTERM.
#include "kit/kv/kv_codec.hpp"

#include <lockstep/raft/client.hpp>
#include <lockstep/run.hpp>

#include <nlohmann/json.hpp>

#include <csignal>
#include <iostream>

using namespace lockstep;
namespace kv = raft::kv;

namespace {

constexpr std::uint64_t keys = 8;  // as in run.py
constexpr int overlapping = 12;
volatile std::sig_atomic_t must_stop = 0;

struct user {
  real::env& env;
  raft::client client;
  std::string name;
  std::uint64_t last_value = 0;
  std::map<std::string, std::string> seen{};

  [[nodiscard]] std::int64_t now_ns() const { return env.now().time_since_epoch() / std::chrono::nanoseconds(1); }

  awaitable<void> use_once() {
    const std::string kind = std::array{"get", "get", "put", "cas"}[env.random() % 4];
    const std::string key = "k" + std::to_string(env.random() % keys), expected = seen[key];
    std::string value = name + "." + std::to_string(++last_value);
    kv::command wanted{kv::operation::get, key, {}, std::nullopt};
    if (kind != "get") wanted = {kind == "put" ? kv::operation::put : kv::operation::cas, key, value, std::nullopt};
    if (kind == "cas" && !expected.empty()) wanted.expected = expected;
    byte_buffer request;
    encode(request, wanted);

    constexpr duration limit = std::chrono::seconds(30);
    const std::int64_t begin = now_ns();
    awaitable<raft::group_answer> asking =
        kind == "get" ? client.read(request.view(), limit) : client.apply(request.view(), limit);
    const raft::group_answer done = co_await std::move(asking);
    if (!done.ok() && !done.outcome_unknown) co_return;
    const kv::result result = done.ok() ? kv::decode_result(done.result.view()).value() : kv::result();
    if (kind == "get") seen[key] = value = result.value;
    nlohmann::json line{{"kind", kind}, {"key", key}, {"value", value}, {"expected", expected}, {"begin", begin}};
    line["swapped"] = result.is == kv::outcome::ok;
    line["end"] = done.ok() ? nlohmann::json(now_ns()) : nlohmann::json();
    std::cout << line << '\n';
  }
};

awaitable<void> use(real::env& env, const program_arguments& given) {
  std::signal(SIGTERM, [](int) { must_stop = 1; });
  raft::client_options options;
  options.cluster = "raft_replication";
  for (std::size_t i = 1; i < given.size(); ++i) options.members.emplace_back(given.at(i));
  user one{env, {env, options}, given.at(0)};
  while (must_stop == 0) {
    task_group together(env.get_executor());
    for (int i = 0; i < overlapping; ++i) together.spawn(one.use_once());
    co_await together.join();
    co_await sleep_for(env, std::chrono::milliseconds(20));
  }
  co_await one.client.close();
}

}  // namespace

int main(int argc, char** argv) { return run(argc, argv, use); }
