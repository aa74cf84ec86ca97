// fixed_peers: a leader outside Raft asks the other members for their announcements, and whether it still leads.
//
// A successor needs a promise from one of any `copies` members. So a leader that hears its own epoch from that many,
// itself included, had no successor when it asked. That makes a read linearizable without a record.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/service/engine.hpp"

namespace lockstep::replicated::detail {

inline constexpr const char* service_purpose = "service";

struct peer_report {
  epoch_t promised = 0;      ///< the latest epoch that the member has accepted or promised
  std::string announcement;  ///< if the caller has asked for it
};
inline constexpr rpc_method<bool, peer_report> ask_peer{1};

template <environment Env>
class fixed_peers {
 public:
  fixed_peers(Env& env, std::function<void()> on_answer) : env_(env), on_answer_(std::move(on_answer)), due_(env) {}

  void add(node_id id, const address& where, const std::string& group_name, node_id self) {
    rpc_client_options options({where}, service_purpose, group_name);
    options.channel.node = self;
    options.channel.expected_node = id;
    options.waits_for_server = false;
    peers_.try_emplace(id, env_, std::move(options));
  }
  void start(task_group& tasks) {
    for (auto& each : peers_) tasks.spawn(keep_asking(each.second));
  }
  awaitable<void> close() {
    for (auto& each : peers_) {
      each.second.rpc.reset();
      co_await each.second.rpc.close();
    }
  }
  [[nodiscard]] basic_rpc_client<Env>& connection_to(node_id id) { return peers_.at(id).rpc; }

  /// Only a leader asks, each second and for each round.
  void set_leading(bool leads) {
    if (std::exchange(leads_, leads) != leads) (void)begin_round();
  }
  [[nodiscard]] std::uint64_t begin_round() {
    due_.notify_all();
    return ++round_;
  }
  /// How many members have answered with `epoch` since `round` began.
  [[nodiscard]] std::size_t count_loyal(std::uint64_t round, epoch_t epoch) const {
    std::size_t count = 0;
    for (const auto& [id, each] : peers_) count += each.round >= round && each.last.promised == epoch ? 1 : 0;
    return count;
  }
  /// Whether each member has answered or failed once.
  [[nodiscard]] bool has_asked_all() const {
    return std::all_of(peers_.begin(), peers_.end(), [](const auto& each) { return each.second.round != 0; });
  }

  /// An announcement ends with its connection, because the member may return with another version.
  [[nodiscard]] std::vector<announcement> announcements() const {
    std::vector<announcement> all;
    for (const auto& [id, each] : peers_) {
      const auto open = each.rpc.open_connection();
      const bool is_current = open && open == each.announced_on;
      all.push_back({id, is_current ? &each.last.announcement : nullptr, is_current});
    }
    return all;
  }
  [[nodiscard]] std::uint64_t changes() const noexcept { return changes_; }

 private:
  struct peer {
    peer(Env& env, rpc_client_options options) : rpc(env, std::move(options)) {}

    basic_rpc_client<Env> rpc;
    std::shared_ptr<basic_rpc_peer<Env>> announced_on;
    peer_report last;
    std::uint64_t round = 0;  // in which the last question began
  };

  awaitable<void> keep_asking(peer& other) {
    for (;;) {
      while (!leads_) (void)co_await due_.wait(time_point::max());
      co_await ask(other);
      on_answer_();
      if (!other.announced_on) {
        co_await sleep_for(env_, std::chrono::milliseconds(250));
      } else if (other.round == round_) {
        (void)co_await due_.wait(env_.now() + std::chrono::seconds(1));
      }
    }
  }

  awaitable<void> ask(peer& other) {
    const std::uint64_t round = round_;
    std::shared_ptr<basic_rpc_peer<Env>> open = co_await other.rpc.connection(time_point::max());
    epoch_t promised = 0;
    if (open) {
      const bool is_new = open != other.announced_on;
      const rpc_result<peer_report> got = co_await open->call(ask_peer, is_new, duration(0));
      if (got.ok()) promised = got.value().promised;
      if (got.ok() && is_new) other.last = got.value();
      if (!got.ok()) open.reset();
    }
    other.round = round;
    other.last.promised = promised;
    if (std::exchange(other.announced_on, open) != open) ++changes_;
  }

  Env& env_;
  const std::function<void()> on_answer_;
  std::map<node_id, peer> peers_;
  bool leads_ = false;
  std::uint64_t round_ = 0;
  std::uint64_t changes_ = 0;
  timed_waits<Env> due_;
};

}  // namespace lockstep::replicated::detail
