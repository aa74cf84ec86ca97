// node: assembles a CityHall leader or replica. lockstep's shipping node keeps the store equal to the log, and the log
// equal to the leader's. One server takes the clients, and one the other nodes.
#pragma once

#include "cityhall/service.hpp"

namespace lockstep::cityhall {

struct node_settings {
  node_settings() {}

  shipping::node_options options;  ///< the directory, the sizes, and a replica's leaders
  node_id id = 1;
  on_divergence rule = on_divergence::repair;
  replicated::operator_rule operators;
  std::optional<env::acceptor> clients;
  std::optional<env::acceptor> replicas;  ///< a node needs both to lead
};

class node {
 public:
  /// The caller has locked the directory.
  node(env& on, node_settings given, node_events to)
      : env_(on),
        given_(std::move(given)),
        events_(std::move(to)),
        store_(on, given_.options.directory),
        replica_(on, given_.id, given_.rule, store_, shipping_, events_),
        shipping_(on, complete_options(), store_, replica_),
        service_(on, store_, shipping_, events_, given_.operators,
                 given_.clients && given_.replicas ? "" : "only a replica with --port and --replication-port can lead"),
        tasks_(on.get_executor()) {}

  /// A leader repairs its files from the replicas that connect, and a replica from its leader.
  awaitable<void> open() {
    mend_options<env> mending(given_.options.directory);
    mending.hello = replica_.plain_hello();
    // The port for replicas copies the log and hands the lead over.
    const bool admits_only_nodes = !given_.operators.names.empty();
    mending.hello.expects_node_certificate = admits_only_nodes;
    for (const address& each : shipping_.expected_leaders()) {
      mending.sources["the leader at " + each.to_string()] = [this, each] {
        return dial_channel(env_, each, replica_.plain_hello(), std::chrono::seconds(5));
      };
    }
    mending.asks_followers = mending.sources.empty();
    if (mending.asks_followers) mending.serves_at = given_.replicas->local_address();
    mending.free_port = [this] { given_.replicas.reset(); };
    co_await shipping_.open(mending);
    basic_append_log<env>& log = shipping_.log();
    if (log.base().index == 0 && log.last().index != 0) store_.name_history(history_of(*log.position_at(1)));
    co_await lockstep::detail::close_on_failure(store_.list_history(), shipping_.close());

    server_options serving;
    serving.channel.cluster = cluster_name;
    serving.on_event = [this](const server_event& event) {
      const bool has_failed =
          event.kind == server_event_kind::refused || event.kind == server_event_kind::accept_failed;
      if (has_failed && !is_cancelled(event.error) && event.error != errc::not_leader) events_.warning(event.text);
    };
    if (given_.clients)
      for_clients_.emplace(env_, std::move(*given_.clients), serving).on(client_purpose, service_.methods);
    serving.channel.expects_node_certificate = admits_only_nodes;
    serving.channel.identify = [this](const peer_info& peer) { return identity_for(peer); };
    serving.channel.admit = [this](const peer_info& peer) {
      const bool is_served = peer.purpose != replication_purpose || shipping_.ships();
      return is_served ? std::nullopt : std::optional(refusal(errc::not_leader, "it does not lead"));
    };
    if (given_.replicas) for_replicas_.emplace(env_, std::move(*given_.replicas), serving);
    if (!for_replicas_ && mending.serves_at) for_replicas_.emplace(env_, *mending.serves_at, serving);
    if (!for_replicas_) co_return;
    for_replicas_->on(shipping::peers_purpose, shipping_.service());
    for_replicas_->on(replication_purpose, [this](basic_channel<env>& to) {
      return shipping_.serve("replica " + std::to_string(to.peer().node) + " at " + to.peer().address, to);
    });
  }

  /// Serves until close(). @throws system_error if the log fails, or for on_divergence::stop.
  awaitable<void> run() {
    tasks_.spawn(shipping_.run());
    tasks_.spawn(service_.commit_batches());
    if (for_clients_) tasks_.spawn(for_clients_->run());
    if (for_replicas_) tasks_.spawn(for_replicas_->run());
    co_await tasks_.join_passing_cancellation();
  }

  /// Answers the requests in flight, and lets the replicas finish. Call it also after run() has thrown.
  awaitable<void> close() {
    first_failure failure;
    if (for_clients_) co_await failure.of(for_clients_->close());
    co_await failure.of(shipping_.close());
    if (for_replicas_) co_await failure.of(for_replicas_->close());
    tasks_.cancel();
    failure.rethrow();
  }

  [[nodiscard]] store& data() noexcept { return store_; }
  [[nodiscard]] shipping_node& replication() noexcept { return shipping_; }
  [[nodiscard]] const service& clients() const noexcept { return service_; }

 private:
  // The address for clients is a node's name, because the epoch records hold it.
  shipping::node_options complete_options() {
    shipping::node_options made = given_.options;
    if (made.name.empty() && given_.clients) made.name = given_.clients->local_address().to_string();
    if (made.address.empty() && given_.replicas) made.address = given_.replicas->local_address().to_string();
    made.start = made.leaders.empty() ? shipping::start_as::new_leader : shipping::start_as::follower;
    made.promotion_step = promotion_step;
    made.snapshots.magic = snapshot_magic;
    return made;
  }

  // Replicas share the default id, and a handshake refuses a peer with its own. With TLS the certificate fixes the id.
  std::optional<channel_identity> identity_for(const peer_info& peer) {
    const node_id other = given_.id == 1 ? 2 : 1;
    const node_id id = peer.node == given_.id && !examples::is_encrypted(env_) ? other : given_.id;
    return channel_identity{cluster_name, id, shipping_.ships() ? to_features(replica_.kin()) : 0};
  }

  env& env_;
  node_settings given_;
  const node_events events_;
  store store_;
  replica replica_;
  shipping_node shipping_;
  service service_;
  std::optional<basic_server<env>> for_clients_;
  std::optional<basic_server<env>> for_replicas_;
  task_group tasks_;
};

}  // namespace lockstep::cityhall
