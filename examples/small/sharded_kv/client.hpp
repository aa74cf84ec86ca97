// A client of the sharded store. It remembers each shard's leader, and has one connection to each machine.
#pragma once

#include "kit/kv/kv_codec.hpp"
#include "protocol.hpp"

#include <lockstep/base/fields.hpp>
#include <lockstep/env/sleep.hpp>
#include <lockstep/rpc/client.hpp>

#include <map>
#include <string>
#include <vector>

namespace lockstep::sharded_kv {

struct answer {
  verdict is = verdict::not_done;
  raft::kv::outcome outcome = raft::kv::outcome::ok;  ///< if it is done
  std::string text;                                   ///< the value if it is done, otherwise the reason
};

/// Thread safety: none; use it on the environment's executor only. Calls may overlap.
template <environment Env>
class client {
 public:
  /// @param machines  all machines of the store; not empty. Its keys name them in this class. They need not be the ids,
  ///   because each machine states its id when it answers.
  client(Env& env, const std::string& cluster, const std::map<node_id, address>& machines) : env_(env) {
    for (const auto& [id, where] : machines) {
      rpc_client_options options({where}, client_purpose, cluster);
      options.waits_for_server = false;
      machines_.try_emplace(id, env, std::move(options));
    }
  }

  /// Retries for up to `limit`, but never sends a change again that may have been applied. At the limit it returns a
  /// leader's refusal, if there is one: the other machines only say that they do not lead.
  awaitable<answer> ask(raft::kv::command wanted, duration limit) {
    byte_buffer request;
    encode(request, wanted);
    const time_point deadline = saturating_add(env_.now(), limit);
    node_id to = leaders_.empty() ? 0 : leader_of(wanted.key);
    node_id refused_by = 0;  // a leader, until it answers otherwise
    answer refusal;
    for (std::size_t attempts = 1;; ++attempts) {
      if (!machines_.contains(to)) to = machines_.begin()->first;
      node_id leader = 0;
      answer got = co_await ask_once(to, request.view(), deadline, leader);
      if (got.is == verdict::unknown && wanted.op == raft::kv::operation::get) got.is = verdict::not_done;
      const node_id named = leader == 0 ? 0 : machine_with(leader);
      if (got.is == verdict::not_done && got.text == overloaded_reason && named == to) co_return got;
      if (got.is == verdict::not_done && leader != 0 && named == 0) {
        got.text +=
            "; no given address has reached machine " + std::to_string(leader) + ", which leads the key's shard";
      }
      if (refused_by == to) refused_by = 0;
      if (got.is == verdict::not_done && named == to) {
        refused_by = to;
        refusal = got;
      }
      const bool follows_hint = named != 0 && (named != to || got.is == verdict::done);
      to = follows_hint ? named : next_after(to);
      if (!leaders_.empty()) leader_of(wanted.key) = to;
      if (got.is != verdict::not_done) co_return got;
      if (env_.now() >= deadline) {
        if (refused_by != 0) co_return refusal;
        co_return got;
      }
      if (attempts % machines_.size() == 0) co_await sleep_for(env_, std::chrono::milliseconds(50));
    }
  }

  /// The id that `machine` has stated; until then its key.
  [[nodiscard]] node_id id_of(node_id machine) const {
    const node_id stated = machines_.at(machine).report().peer.node;
    return stated != 0 ? stated : machine;
  }

  /// Returns each shard's leader as `machine` knows it. @throws system_error
  awaitable<std::vector<node_id>> leaders(node_id machine, duration limit) {
    byte_buffer reply;
    const rpc_status status = co_await machines_.at(machine).call(status_method, bytes_view(), reply, limit);
    if (!status.ok()) throw std::runtime_error(status.message());
    std::vector<node_id> all;
    for (field_reader from(reply.view()); from.left() >= sizeof(node_id);) all.push_back(from.number<node_id>());
    co_return all;
  }

  /// Returns why `machine` is not ready; nothing if it is, or is of an earlier release. @throws runtime_error
  awaitable<std::string> not_ready(node_id machine, duration limit) {
    byte_buffer reply;
    const rpc_status status = co_await machines_.at(machine).call(ready_method, bytes_view(), reply, limit);
    if (!status.ok() && status.code() != errc::unknown_method) throw std::runtime_error(status.message());
    co_return std::string(as_text(reply.view()));
  }

  awaitable<void> close() {
    for (auto& each : machines_) co_await each.second.close();
  }

 private:
  node_id& leader_of(std::string_view key) {
    return leaders_[shard_of(key, static_cast<std::uint32_t>(leaders_.size()))];
  }

  /// The machine that has stated this id, or else the one of this key while it is untried; 0: neither.
  [[nodiscard]] node_id machine_with(node_id id) const {
    for (const auto& [machine, connection] : machines_) {
      if (connection.report().peer.node == id) return machine;
    }
    return machines_.contains(id) && id_of(id) == id && machines_.at(id).failures() == 0 ? id : 0;
  }

  [[nodiscard]] node_id next_after(node_id machine) const {
    const auto next = machines_.upper_bound(machine);
    return (next == machines_.end() ? machines_.begin() : next)->first;
  }

  awaitable<answer> ask_once(node_id machine, bytes_view request, time_point deadline, node_id& leader) {
    constexpr duration least_attempt = std::chrono::milliseconds(100);
    constexpr std::uint32_t most_shards = 1 << 20;
    byte_buffer reply;
    const duration left = std::max(deadline - env_.now(), least_attempt);
    const rpc_status status = co_await machines_.at(machine).call(ask_method, request, reply, left);
    answer got;
    if (!status.ok()) {
      if (status.outcome_unknown()) got.is = verdict::unknown;
      got.text = status.message();
      co_return got;
    }
    field_reader from(reply.view());
    got.is = static_cast<verdict>(from.number<std::uint8_t>());
    leader = from.number<node_id>();
    const auto shards = from.number<std::uint32_t>();
    const bytes_view rest = from.rest();
    const auto result = raft::kv::decode_result(rest);
    if (shards == 0 || shards > most_shards || got.is > verdict::refused || (got.is == verdict::done && !result)) {
      throw system_error(errc::malformed, "the answer of machine " + std::to_string(machine));
    }
    leaders_.resize(shards);
    if (got.is == verdict::done) got.outcome = result->is;
    got.text = got.is == verdict::done ? result->value : as_text(rest);
    co_return got;
  }

  Env& env_;
  std::map<node_id, basic_rpc_client<Env>> machines_;
  std::vector<node_id> leaders_;  // by shard; empty until the first answer
};

}  // namespace lockstep::sharded_kv
