// Assembles a node of the Raft cluster: the map as the state of a Raft member, and a server for members and clients.
#include "raft_replication/replica.hpp"

#include "kit/logging.hpp"
#include "kit/peers.hpp"
#include "kit/ready.hpp"

#include <spdlog/spdlog.h>
#include <lockstep/async/first_failure.hpp>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;

namespace {

/// Connections reserved for members, which open two each.
constexpr std::size_t kept_for_members = 64;

raft::node_options node_options_of(const replica_options& with) {
  raft::node_options node;
  node.core.id = with.id;
  node.core.election_timeout = with.election_timeout;
  node.core.heartbeat_interval = with.heartbeat_interval;
  node.cluster = with.cluster;
  node.directory = with.data_dir;
  node.members = with.peers;
  node.log.sync = with.sync;
  node.log.segment_bytes = with.segment_bytes;
  node.snapshot_after_bytes = with.snapshot_after_bytes;
  node.keep_log_bytes = with.keep_log_bytes;
  node.on_damage = examples::warn_of_damage;
  return node;
}

}  // namespace

replica::replica(real::env& env, replica_options options, event_handler on_event)
    : env_(env),
      options_(std::move(options)),
      on_event_(std::move(on_event)),
      began_(env.now()),
      gate_(env.get_executor()) {}

awaitable<std::unique_ptr<replica>> replica::open(real::env& env, replica_options options, event_handler on_event) {
  std::unique_ptr<replica> made(new replica(env, std::move(options), std::move(on_event)));
  replica& self = *made;
  const replica_options& with = self.options_;
  real::acceptor acceptor = examples::listen_on(env, with.listen);

  const raft::node_options node = node_options_of(with);
  replicated::member_options joining;
  joining.clients.drain_timeout = 1s;
  joining.operators = with.operators;
  self.member_ = co_await member_type::open(env, node, self.store_, joining);
  if (examples::have_all_moved(with.peers, self.member_->node().core().members().addresses)) {
    self.log_event("every node of the group has a new address, as --peer says");
    std::map<node_id, std::string> moved;
    for (const auto& [id, before] : self.member_->node().core().members().addresses) moved[id] = with.peers.at(id);
    co_await self.member_->close();
    self.member_.reset();
    co_await raft::move_members(env, with.data_dir, moved);
    self.member_ = co_await member_type::open(env, node, self.store_, joining);
    self.node_ = &self.member_->node();
  } else {
    self.node_ = &self.member_->node();
    self.compare_peers();
  }

  self.start_server(std::move(acceptor));
  co_return made;
}

void replica::start_server(real::acceptor acceptor) {
  member_->service()
      .on(ask_method, [this](const rpc_request& in, rpc_reply& out) { return answer_ask(in, out); })
      .on_stream(watch_method, [this](const rpc_request& in, rpc_item_writer& out) { return answer_watch(in, out); })
      .on_stream(list_method, [this](const rpc_request& in, rpc_item_writer& out) { return answer_list(in, out); });
  server_options serving;
  serving.channel = member_->hello();
  serving.max_connections = options_.max_clients + kept_for_members;
  serving.drain_timeout = 1s;
  serving.on_event = [this](const server_event& event) { log_refusal(event); };
  door_.watch(serving, options_.max_clients, [this](const peer_info& peer) {
    // Members forward requests over connections with the clients' purpose too.
    return peer.purpose == client_purpose && !node_->core().members().is_member(peer.node);
  });
  server_ = std::make_unique<server>(env_, std::move(acceptor), std::move(serving));
  member_->serve_on(*server_);
}

awaitable<void> replica::hand_over() {
  if (gate_.is_closed()) co_return;
  // Keep it short: a second signal or a service manager kills the node.
  (void)co_await node_->hand_over(std::min<duration>(2 * options_.election_timeout, 3s));
}

awaitable<void> replica::run() {
  task_group running(env_.get_executor());
  running.spawn(server_->run());
  running.spawn(member_->run());
  running.spawn(observe());
  running.spawn(announce_address());
  co_await running.join_passing_cancellation();
}

awaitable<void> replica::close() {
  if (!gate_.close()) co_return;
  first_failure failure;
  co_await failure.of(member_->close());
  co_await failure.of(server_->close());
  failure.rethrow();
}

}  // namespace lockstep::raft_replication
