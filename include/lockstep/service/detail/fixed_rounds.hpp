// fixed_rounds: a leader outside Raft asks the other members whether it still leads.
//
// A successor needs a promise from one of any `copies` members. So a leader that hears its own epoch from that many,
// itself included, had no successor when it asked. That makes a read linearizable without a record.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/env/sleep.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/rpc/backoff.hpp"
#include "lockstep/rpc/client.hpp"

#include <map>

namespace lockstep::replicated::detail {

inline constexpr const char* service_purpose = "service";

struct peer_report {
  epoch_t promised = 0;      ///< the latest epoch that the member has accepted or promised
  std::string announcement;  ///< if the caller has asked for it; see state/detail/older_members.hpp
};
inline constexpr rpc_method<bool, peer_report> ask_peer{1};

template <environment Env>
class fixed_rounds {
 public:
  fixed_rounds(Env& env, std::function<void()> on_answer) : env_(env), on_answer_(std::move(on_answer)), due_(env) {}

  void add(node_id id, const address& where, const std::string& group_name, node_id self) {
    rpc_client_options options({where}, service_purpose, group_name);
    options.channel.node = self;
    options.channel.expected_node = id;
    options.channel.keepalive = std::chrono::seconds(1);
    options.waits_for_server = false;
    peers_.try_emplace(id, env_, std::move(options));
  }
  void start(task_group& tasks) {
    for (auto& each : peers_) tasks.spawn(ask_in_each_round(each.second));
  }
  awaitable<void> close() {
    for (auto& each : peers_) {
      each.second.rpc.reset();
      co_await each.second.rpc.close();
    }
  }
  [[nodiscard]] basic_rpc_client<Env>& connection_to(node_id id) { return peers_.at(id).rpc; }
  awaitable<std::optional<std::string>> ask_for_announcement(node_id id) {
    const rpc_result<peer_report> got = co_await connection_to(id).call(ask_peer, true, duration(0));
    if (!got.ok()) co_return std::nullopt;
    co_return got.value().announcement;
  }

  /// While it exists, the members are asked until they answer with that epoch.
  class round {
   public:
    round(fixed_rounds& of, epoch_t epoch) : of_(of), inside_(of.open_), number_(++of.round_), epoch_(epoch) {
      of.epoch_ = epoch;
      of.due_.notify_all();
    }
    /// How many of the members for which `counts(id)` holds have done so.
    template <class Counts>
    [[nodiscard]] std::size_t count_loyal(const Counts& counts) const {
      std::size_t count = 0;
      for (const auto& [id, each] : of_.peers_)
        count += each.round >= number_ && each.promised == epoch_ && counts(id) ? 1 : 0;
      return count;
    }

   private:
    const fixed_rounds& of_;
    const gate::holder inside_;
    const std::uint64_t number_;
    const epoch_t epoch_;
  };

 private:
  struct peer {
    peer(Env& env, rpc_client_options options) : rpc(env, std::move(options)) {}

    basic_rpc_client<Env> rpc;
    epoch_t promised = 0;     // 0: it has not answered
    std::uint64_t round = 0;  // in which the last question began
  };

  awaitable<void> ask_in_each_round(peer& other) {
    for (backoff retries(std::chrono::milliseconds(20), std::chrono::milliseconds(250));;) {
      while (open_.empty() || (other.round == round_ && other.promised == epoch_))
        (void)co_await due_.wait(time_point::max());
      const std::uint64_t began_in = round_;
      const rpc_result<peer_report> got = co_await other.rpc.call(ask_peer, false, duration(0));
      other.round = began_in;
      other.promised = got.ok() ? got.value().promised : 0;
      on_answer_();
      if (other.promised == epoch_) retries.reset();
      if (other.promised != epoch_) co_await sleep_for(env_, retries.next(env_.random()));
    }
  }

  Env& env_;
  const std::function<void()> on_answer_;
  std::map<node_id, peer> peers_;
  gate open_{env_.get_executor()};
  std::uint64_t round_ = 0;  // the newest
  epoch_t epoch_ = 0;        // that it waits for
  timed_waits<Env> due_;
};

}  // namespace lockstep::replicated::detail
