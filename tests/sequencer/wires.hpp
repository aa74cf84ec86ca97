// The connections among simulated sequencer nodes.
#pragma once

#include "lockstep/rpc/link.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sequencer/node.hpp"
#include "lockstep/sim.hpp"

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sequencer::test {

using namespace std::chrono_literals;

using node_type = basic_node<sim::env>;
using channel_type = basic_channel<sim::env>;

inline constexpr const char* member_purpose = "member";
inline std::string host_of(node_id id) { return "n" + std::to_string(id); }

/// The connections among nodes that listen on port 7000: each sends over the one that it has opened.
class wires {
 public:
  wires(sim::env& on, node_id id, const std::map<node_id, std::string>& members, channel_options like) {
    like.cluster = "test";
    like.node = id;
    serving.channel = like;
    for (const auto& [other, where] : members) {
      if (other == id) continue;
      link_options options;
      options.channel = like;
      options.channel.purpose = member_purpose;
      options.backoff_max = 100ms;
      links_.emplace_back(on, *address::parse(where), options,
                          [this, to = other](channel_type& up) { return keep(to, up); });
    }
  }

  bool post(const message& of) {
    const auto to = up_->find(of.to);
    if (to == up_->end()) return false;
    const encoded_message bytes(of);
    return to->second->try_send(1, 0, bytes.parts());
  }

  /// Serves another kind of connection. Call it before run().
  void on_purpose(std::string purpose, std::function<awaitable<void>(channel_type&)> session) {
    others_.emplace_back(std::move(purpose), std::move(session));
  }

  /// Keeps the connections, and serves `node` with those of others.
  awaitable<void> run(sim::env& on, node_type& node) {
    error_code ec;
    basic_server<sim::env> server(on, on.listen(address("0.0.0.0", 7000), ec), serving);
    if (ec) throw system_error(ec, "listen");
    server.on(member_purpose, [&node](channel_type& from) { return hear(node, from); });
    server.on(catch_up_purpose, [&node](channel_type& from) { return node.serve(from); });
    for (const auto& [purpose, session] : others_) server.on(purpose, session);
    task_group all(on.get_executor());
    all.spawn(server.run());
    for (basic_link<sim::env>& each : links_) all.spawn(each.run());
    co_await all.join_passing_cancellation();
  }

  server_options serving;

 private:
  // The coroutines may be destroyed after this.
  using connections = std::map<node_id, channel_type*>;
  struct place {
    std::shared_ptr<connections> of;
    node_id to;
    ~place() { of->erase(to); }
  };
  awaitable<void> keep(node_id to, channel_type& up) {
    const place shown{up_, to};
    (*up_)[to] = &up;
    for (;;) (void)co_await up.receive();
  }
  static awaitable<void> hear(node_type& node, channel_type& from) {
    for (;;) {
      const frame_view frame = co_await from.receive();
      co_await node.hear(from.peer().node, frame);
    }
  }

  const std::shared_ptr<connections> up_ = std::make_shared<connections>();
  std::vector<std::pair<std::string, std::function<awaitable<void>(channel_type&)>>> others_;
  std::deque<basic_link<sim::env>> links_;
};

}  // namespace lockstep::sequencer::test
