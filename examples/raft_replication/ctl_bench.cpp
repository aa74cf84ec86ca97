// raft_ctl bench: the requests that the load generator sends.
#include "kit/kv/kv_codec.hpp"
#include "kit/load/bench.hpp"
#include "raft_replication/ctl.hpp"
#include "raft_replication/protocol.hpp"

#include <lockstep/base/fields.hpp>
#include <lockstep/raft/client.hpp>

#include <algorithm>
#include <memory>
#include <optional>

namespace lockstep::raft_replication {
namespace {

using examples::exit_code;
using examples::exit_error;

/// Unlike ask(), it keeps its buffers from one request to the next.
class bench_client final : public load::client {
 public:
  bench_client(rpc_client& nodes, const ctl_command& command)
      : nodes_(nodes),
        limit_(std::chrono::ceil<std::chrono::milliseconds>(std::max(command.timeout, duration(1)))),
        reads_stale_(command.asked.stale) {}

  awaitable<void> put(std::string_view key, std::string_view value) override {
    (void)co_await send(verb::put, key, value);
  }
  awaitable<bool> get(std::string_view key) override { return send(verb::get, key, {}); }
  awaitable<void> remove(std::string_view key) override { (void)co_await send(verb::del, key, {}); }

 private:
  /// @return false if the key is absent.
  awaitable<bool> send(verb what, std::string_view key, std::string_view value) {
    asked_.what = what;
    asked_.key = key;
    asked_.value = value;
    asked_.stale = what == verb::get && reads_stale_;
    arguments_.clear();
    field_writer(arguments_).number(static_cast<std::uint32_t>(limit_.count()));
    encode(arguments_, asked_);
    result_.clear();
    const rpc_repeat repeat = what == verb::put ? rpc_repeat::if_not_begun : rpc_repeat::always;
    // The extra second lets the node report why it timed out.
    const rpc_status status =
        co_await nodes_.call(ask_method, arguments_.view(), result_, limit_ + std::chrono::seconds(1), repeat);
    if (!status.ok()) throw exit_error(meaning_of(status), why_not(nodes_, status));
    const std::optional<reply> answer = decode_reply(result_.view());
    if (!answer) throw exit_error(exit_code::failure, nodes_.where().to_string() + ": malformed answer");
    if (answer->ok() || answer->code == reply_code::absent) co_return answer->ok();
    throw exit_error(exit_code_of(*answer), nodes_.where().to_string() + ": " + answer->words);
  }

  [[nodiscard]] exit_code meaning_of(const rpc_status& failed) const {
    if (failed.outcome_unknown() && (asked_.changes() || failed.code() == errc::timed_out)) {
      return exit_code::outcome_unknown;
    }
    return failed.code() == errc::remote_failure ? exit_code::failure : exit_code::unreachable;
  }

  rpc_client& nodes_;
  const std::chrono::milliseconds limit_;
  const bool reads_stale_;
  request asked_;
  byte_buffer arguments_;
  byte_buffer result_;
};

class batching_client;

}  // namespace
}  // namespace lockstep::raft_replication

template <>
inline constexpr bool lockstep::recycles_frames<lockstep::raft_replication::batching_client> = true;

namespace lockstep::raft_replication {
namespace {

/// Shares a raft::client with other clients, which batches their requests.
class batching_client final : public load::client {
 public:
  batching_client(raft::client& group, const ctl_command& command) : group_(group), command_(command) {}

  awaitable<void> put(std::string_view key, std::string_view value) override {
    const replicated::group_answer done =
        co_await group_.apply(encoded(raft::kv::operation::put, key, value), command_.timeout);
    (void)is_present(done);
  }
  awaitable<bool> get(std::string_view key) override {
    const bytes_view query = encoded(raft::kv::operation::get, key, {});
    awaitable<replicated::group_answer> reading =
        command_.asked.stale ? group_.read_stale(query, command_.timeout) : group_.read(query, command_.timeout);
    const replicated::group_answer done = co_await std::move(reading);
    co_return is_present(done);
  }
  awaitable<void> remove(std::string_view key) override {
    const replicated::group_answer done =
        co_await group_.apply(encoded(raft::kv::operation::del, key, {}), command_.timeout);
    (void)is_present(done);
  }

 private:
  bytes_view encoded(raft::kv::operation op, std::string_view key, std::string_view value) {
    request_.clear();
    encode(request_, raft::kv::command{op, key, value, std::nullopt});
    return request_.view();
  }

  static bool is_present(const replicated::group_answer& done) {
    if (!done.ok()) {
      if (done.outcome_unknown || done.error == errc::timed_out)
        throw exit_error(exit_code::outcome_unknown, done.message());
      const bool is_unavailable = done.error == errc::not_leader || done.error == errc::overloaded;
      throw exit_error(is_unavailable ? exit_code::unreachable : exit_code::failure, done.message());
    }
    const std::optional<raft::kv::result> result = raft::kv::decode_result(done.result.view());
    if (!result || result->is == raft::kv::outcome::malformed) throw exit_error(exit_code::failure, "malformed answer");
    return result->is != raft::kv::outcome::absent;
  }

  raft::client& group_;
  const ctl_command& command_;
  byte_buffer request_;
};

class bench_connection final : public load::connection {
 public:
  bench_connection(real::env& env, const ctl_command& command)
      : env_(env), command_(command), nodes_(env, connection_to(command, command.endpoints)) {}

  /// Prefers the leader, because a follower forwards each request.
  awaitable<std::string> open() override {
    const std::function<awaitable<bool>(rpc_peer&)> accepts = [this](rpc_peer&) { return is_at_leader(); };
    const bool is_there = co_await nodes_.choose(accepts, env_.now() + command_.timeout);
    if (!is_there) throw exit_error(exit_code::unreachable, nodes_.why_down());
    const bool leads = co_await is_at_leader();
    const std::string name = nodes_.where().to_string() + (leads ? " (leader)" : " (not the leader)");
    if (leads && command_.bench.clients > command_.bench.connections) co_await try_batches();
    co_return name;
  }

  awaitable<void> close() override {
    if (group_) co_await group_->close();
  }

  std::unique_ptr<load::client> make_client() override {
    if (group_) return std::make_unique<batching_client>(*group_, command_);
    return std::make_unique<bench_client>(nodes_, command_);
  }

 private:
  /// A node of an older release does not answer a raft::client's reads.
  awaitable<void> try_batches() {
    replicated::client_options options;
    options.members = {nodes_.where()};
    options.cluster = command_.cluster;
    options.connection = connection_to(command_, options.members);
    group_.emplace(env_, std::move(options));
    const replicated::group_answer read = co_await group_->read_stale({}, command_.timeout);
    if (read.ok()) co_await nodes_.close();
    if (!read.ok()) group_.reset();
  }

  awaitable<bool> is_at_leader() {
    const nlohmann::ordered_json status = co_await status_of(nodes_, command_.timeout);
    co_return status.value("role", "") == "leader";
  }

  real::env& env_;
  const ctl_command& command_;
  rpc_client nodes_;
  std::optional<raft::client> group_;
};

}  // namespace

void bench(const ctl_command& command) {
  load::bench(command.bench, command.json ? examples::output_format::json : examples::output_format::text,
              [&](real::env& env) { return std::make_unique<bench_connection>(env, command); });
}

}  // namespace lockstep::raft_replication
