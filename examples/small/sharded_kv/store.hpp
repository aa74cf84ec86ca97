// One machine of the sharded store: a raft::host with a group for each shard, and a server for clients.
#pragma once

#include "kit/kv/kv.hpp"
#include "protocol.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/raft/host.hpp>

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::sharded_kv {

struct store_options {
  store_options() {}

  raft::host_options host;  ///< every shard has a member on each of its machines
  std::uint32_t shards = 16;
  raft::operator_options operating;
  duration request_limit = std::chrono::seconds(2);        ///< after this, a follower refers a read to its leader
  std::function<void(const server_event&)> on_connection;  ///< see server_options::on_event
  /// If set, the shards are opened only once it returns an empty text. Meanwhile the machine answers clients, and gives
  /// that text as the reason why it is not ready. Its exception ends run().
  std::function<awaitable<std::string>()> reason_to_wait;
};

template <environment Env>
class store {
 public:
  using host_type = raft::basic_host<Env, raft::kv::machine>;

  /// The cluster's name includes the number of shards. So a directory or a machine with another number, whose keys are
  /// in other shards, is refused.
  static awaitable<std::unique_ptr<store>> open(Env& env, store_options options, typename Env::acceptor listening,
                                                std::vector<Env*> threads) {
    const std::string name = options.host.cluster;
    options.host.cluster = host_cluster(name, options.shards);
    std::unique_ptr<host_type> opened = co_await host_type::open(env, options.host, std::move(threads));
    std::unique_ptr<store> made(new store(env, std::move(options), std::move(opened), std::move(listening), name));
    co_return made;
  }

  /// Opens the shards, calls `on_ready`, and serves until close() or a failure. Closes everything before it returns.
  /// A machine that has a reason to wait calls `on_ready` first.
  awaitable<void> run(const std::function<void()>& on_ready) {
    first_failure steps;
    task_group serving(env_.get_executor());
    if (options_.reason_to_wait) {
      serving.spawn(server_.run());  // the other machines may wait for this one's answer
      co_await steps.of(wait_to_open(on_ready));
    }
    if (!steps.has_failed()) co_await steps.of(add_shards());
    if (!steps.has_failed()) {
      if (!options_.reason_to_wait) serving.spawn(server_.run());
      co_await steps.of(run_host(on_ready));
    }
    co_await steps.of(close());
    co_await steps.of(serving.join());
    steps.rethrow();
  }

  [[nodiscard]] host_type& host() noexcept { return *host_; }

  awaitable<raft::host_status> status() {
    raft::host_status seen = co_await host_->status();
    if (seen.groups < options_.shards) seen.not_ready = waits_for_.empty() ? "not all shards are open" : waits_for_;
    co_return seen;
  }

  awaitable<void> close() {
    first_failure steps;
    is_closed_ = true;
    co_await steps.of(host_->close());
    co_await steps.of(server_.close());
    steps.rethrow();
  }

 private:
  using node_type = typename host_type::node_type;
  using group_work = std::function<awaitable<void>(node_type&, raft::kv::machine&)>;

  store(Env& env, store_options options, std::unique_ptr<host_type> opened, typename Env::acceptor listening,
        const std::string& name)
      : env_(env), options_(std::move(options)), host_(std::move(opened)), server_(env, std::move(listening), hello()) {
    service_.on(ask_method, [this](const rpc_request& in, rpc_reply& out) { return answer(in, out); });
    service_.on(status_method, [this](const rpc_request&, rpc_reply& out) { return list_leaders(out); });
    service_.on(ready_method, [this](const rpc_request&, rpc_reply& out) { return answer_ready(out); });
    host_->serve_on(server_);
    host_->serve_operators(operators_, options_.operating);
    server_.on(replicated::client_purpose, operators_);
    channel_options to_clients;
    to_clients.cluster = name;
    to_clients.node = options_.host.id;
    server_.as(to_clients).on(client_purpose, service_);
  }

  [[nodiscard]] server_options hello() const {
    server_options serving;
    serving.channel = host_->hello();
    serving.on_event = options_.on_connection;
    return serving;
  }

  awaitable<void> wait_to_open(const std::function<void()>& on_ready) {
    while (!is_closed_) {
      waits_for_ = co_await options_.reason_to_wait();
      if (waits_for_.empty()) co_return;
      if (!std::exchange(is_announced_, true)) on_ready();
      co_await sleep_for(env_, std::chrono::milliseconds(100));
    }
  }

  awaitable<void> run_host(const std::function<void()>& on_ready) {
    if (!is_announced_) on_ready();
    co_await host_->run();
  }

  awaitable<void> add_shards() {
    std::vector<node_id> founders;
    for (const auto& each : options_.host.machines) founders.push_back(each.first);
    try {
      for (std::uint32_t shard = 0; shard < options_.shards; ++shard) co_await host_->add(shard, founders);
    } catch (const system_error& error) {
      if (error.code() != errc::closed) throw;
    }
  }

  awaitable<void> answer(const rpc_request& in, rpc_reply& out) {
    const std::optional<raft::kv::command> asked = raft::kv::decode_command(in.arguments);
    const duration left = in.deadline - env_.now();
    const duration limit = left - left / 10;  // a refusal must reach the client before it gives up
    raft::outcome done;
    if (!asked) {
      done.error = errc::malformed;
    } else if (asked->op == raft::kv::operation::get) {
      out.allow_repeat();
      std::optional<std::size_t> copied;
      const group_work look_up = [&](node_type& node, raft::kv::machine& pairs) {
        return read(node, pairs, asked->key, limit, done, copied);
      };
      while (done.ok() && !copied) {
        const error_code absent = co_await host_->with(shard_of(asked->key, options_.shards), look_up);
        if (absent) done.error = absent;
      }
      if (const std::size_t bytes = copied.value_or(0); bytes != 0) copied_bytes_ -= bytes;
    } else {
      const std::uint64_t client_id = xxh3_64(as_bytes(in.peer->address));
      done = co_await host_->propose(shard_of(asked->key, options_.shards), in.arguments, limit, client_id);
    }
    field_writer(out.body())
        .number(static_cast<std::uint8_t>(verdict_on(done.error)))
        .number(done.leader)
        .number(options_.shards);
    if (done.ok()) {
      out.body().append(done.result.view());
    } else {
      out.body().append(as_bytes(done.is_busy ? overloaded_reason : done.error.message()));
    }
  }

  // Runs on the shard's thread. One barrier may release many reads, so it leaves `copied` empty while the server's
  // thread has yet to take many bytes.
  awaitable<void> read(node_type& node, const raft::kv::machine& pairs, std::string_view key, duration limit,
                       raft::outcome& done, std::optional<std::size_t>& copied) {
    constexpr std::size_t large_bytes = 16 << 10, most_copied_bytes = 8 << 20;
    for (duration step = options_.request_limit;; step *= 2) {  // only a leader waits longer
      done.error = co_await node.read_barrier(std::min(limit, step));
      done.leader = node.core().leader();
      if (done.error != errc::timed_out || limit <= step || done.leader != options_.host.id) break;
      limit -= step;
    }
    if (done.error) co_return;
    const raft::kv::item* const found = pairs.find(key);
    const std::size_t bytes = found && found->value.size() >= large_bytes ? found->value.size() : 0;
    if (bytes != 0 && copied_bytes_ >= most_copied_bytes) co_return;
    if (bytes != 0) copied_bytes_ += bytes;
    copied = bytes;
    encode(done.result, found ? raft::kv::result{raft::kv::outcome::ok, found->revision, found->value}
                              : raft::kv::result{raft::kv::outcome::absent, 0, {}});
  }

  static verdict verdict_on(const error_code& error) {
    if (!error) return verdict::done;
    if (error == errc::timed_out) return verdict::unknown;
    return error == errc::malformed || error == errc::record_too_large ? verdict::refused : verdict::not_done;
  }

  awaitable<void> answer_ready(rpc_reply& out) {
    const raft::host_status seen = co_await status();
    out.body().append(as_bytes(seen.not_ready));
  }

  awaitable<void> list_leaders(rpc_reply& out) {
    node_id leader = 0;
    const group_work look = [&leader](node_type& node, raft::kv::machine&) -> awaitable<void> {
      leader = node.core().leader();
      co_return;
    };
    for (std::uint32_t shard = 0; shard < options_.shards; ++shard) {
      const error_code absent = co_await host_->with(shard, look);
      field_writer(out.body()).number(absent ? 0 : leader);
    }
  }

  Env& env_;
  const store_options options_;
  const std::unique_ptr<host_type> host_;
  std::atomic<std::size_t> copied_bytes_ = 0;  // of large values, on their way between the threads
  std::string waits_for_;
  bool is_announced_ = false;
  bool is_closed_ = false;
  rpc_service service_;
  rpc_service operators_;
  basic_server<Env> server_;
};

}  // namespace lockstep::sharded_kv
