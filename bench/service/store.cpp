// A typed key-value service with the default options, as a user would write it, and its load for peers/workloads.py.
#include <lockstep/raft/service.hpp>

#include <list>

#include "kit/load/bench.hpp"
#include "kit/load/flags.hpp"
#include "kit/peers.hpp"
#include "kit/run.hpp"

namespace lockstep::bench {
namespace {

struct assign {
  std::string key;
  std::optional<std::string> value;  // empty removes the key
};
struct look_up {
  std::string key;
};

struct table {
  using change = assign;
  std::map<std::string, std::string> values;

  void apply(const assign& it, const raft::context& /*now*/, raft::publisher<change>& out) {
    if (it.value) {
      values[it.key] = *it.value;
    } else {
      values.erase(it.key);
    }
    out.publish(it, it.key);
  }
  [[nodiscard]] std::optional<std::string> read(const look_up& it) const {
    const auto found = values.find(it.key);
    return found == values.end() ? std::nullopt : std::optional(found->second);
  }
};

using store = raft::service<table, assign, look_up>;
using store_client = store::client<real::env>;

// A failed call ends the program, so that no figure hides one.
class caller : public load::client {
 public:
  explicit caller(store_client& shared) : client_(shared) {}

  awaitable<void> put(std::string_view key, std::string_view value) override { return write(key, value); }
  awaitable<void> remove(std::string_view key) override { return write(key, std::nullopt); }
  awaitable<bool> get(std::string_view key) override {
    asked_.key = key;
    const std::optional<std::string> found = co_await client_.read(asked_);
    co_return found.has_value();
  }

 private:
  awaitable<void> write(std::string_view key, std::optional<std::string_view> value) {
    written_.key = key;
    written_.value = value;
    co_await client_.apply(written_);
  }

  store_client& client_;
  assign written_;
  look_up asked_;
};

class session : public load::connection {
 public:
  session(real::env& env, const raft::cluster& group) : client_(env, group) {}

  awaitable<std::string> open() override {
    caller first(client_);
    co_await first.remove("none");  // a session begins with its first write
    co_return "a typed store";
  }
  std::unique_ptr<load::client> make_client() override { return std::make_unique<caller>(client_); }

 private:
  store_client client_;
};

awaitable<void> watch_key(store_client& client, std::string key, std::uint64_t& unopened) {
  auto watch = client.watch(key);
  (void)co_await watch.next();  // the gap with which each watch begins
  if (--unopened == 0) {
    examples::write_out("watching\n");
    examples::flush_out();
  }
  for (;;) (void)co_await watch.next();
}

awaitable<void> watch_quiet_keys(real::env& env, raft::cluster group, std::uint64_t count) {
  constexpr std::uint64_t watches_a_connection = 10;
  std::list<store_client> clients;
  std::uint64_t unopened = count;
  task_group watches(env.get_executor());
  for (std::uint64_t i = 0; i < count; ++i) {
    if (i % watches_a_connection == 0) clients.emplace_back(env, group);
    watches.spawn(watch_key(clients.back(), "quiet/" + std::to_string(i), unopened));
  }
  co_await watches.join();
}

int run_store(int argc, char** argv) {
  using namespace examples;
  raft::cluster group("store", {});
  node_id id = 0;
  std::uint64_t watches = 0;
  load::options options;

  program p("lockstep_bench_store", "A typed key-value service, and loads for it.", {});
  add_tls_flags(p);
  const auto parse = [](std::string_view list) { return parse_peers({std::string(list)}); };
  add_parsed(p.root(), "--peer", group.members, parse, "ID=HOST:PORT,...", "The members")->required();

  CLI::App& member = p.add_command(p.root(), "member", "Run a member in the current folder.", {}, [&] {
    run_or_throw(network_options(), [&](real::env& env) { return store::member(env, group, id); });
    return exit_code::ok;
  });
  add_option(member, "id", id)->required();

  CLI::App& watch = p.add_command(p.root(), "watch", "Watch keys that no load writes.", {}, [&] {
    run_or_throw(network_options(), [&](real::env& env) { return watch_quiet_keys(env, group, watches); });
    return exit_code::ok;
  });
  add_option(watch, "count", watches)->required();

  CLI::App& measure = p.add_command(p.root(), "bench", load::description, {}, [&] {
    load::bench(options, output_format::json, [&](real::env& env) { return std::make_unique<session>(env, group); });
    return exit_code::ok;
  });
  load::add_flags(p, measure, options, {.most_bytes = std::uint64_t{1} << 20});
  return p.run(argc, argv);
}

}  // namespace
}  // namespace lockstep::bench

int main(int argc, char** argv) { return lockstep::bench::run_store(argc, argv); }
