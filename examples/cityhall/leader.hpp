// leader: accepts writes, commits them in batches, and ships its log to the replicas.
//
// A put passes through three coroutines:
//   1. answer_write(), one per request, adds it to the open batch and waits until that batch is done.
//   2. commit_batches() appends the batch to the log as one record, and waits until it is durable and applied.
//   3. basic_store::apply_all() reads durable records from the log and applies them to the state.
// serve_replica() ships the same record to each replica. The client does not wait for that.
#pragma once

#include "cityhall/service.hpp"

#include <lockstep/catchup/source.hpp>
#include <lockstep/rpc/server.hpp>

#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::cityhall {

/// The leader's callbacks for log messages.
struct leader_events {
  std::function<void(const std::string& text)> info = [](const std::string&) {};
  std::function<void(const std::string& text)> warning = [](const std::string&) {};
};

/// A batch is one group commit: a data record with the changes that arrived while the previous one was being synced. A
/// change is answered when its batch is as safe as the log's sync policy promises, and applied.
template <environment Env>
class basic_leader {
 public:
  basic_leader(Env& env, basic_store<Env>& store, leader_events events)
      : env_(env),
        store_(store),
        events_(std::move(events)),
        source_(env, store.log(), shipping(store), &store),
        open_batch_(std::make_shared<pending_batch>()),
        batch_started_(env.get_executor()),
        batch_done_(env.get_executor()),
        tasks_(env.get_executor()) {
    serve_reads(service_, store_);
    service_.on(put_method,
                [this](const rpc_request& in, rpc_reply& out) { return answer_write(operation::put, in, out); });
    service_.on(del_method,
                [this](const rpc_request& in, rpc_reply& out) { return answer_write(operation::del, in, out); });
    service_.on(status_method, [this](const rpc_request&, rpc_reply& out) { return status(out); });
  }

  /// Begins an epoch that is higher than any before, and makes it durable. Call it before run().
  /// @param clients  the address to which replicas redirect writes.
  awaitable<void> begin_epoch(std::string clients) {
    epoch_start begun;
    begun.nonce = env_.random();
    begun.clients = std::move(clients);
    epoch_ = store_.log().last().epoch + 1;
    const byte_buffer payload = begun.encode();
    const position at = store_.log().append(epoch_, payload.view(), epoch_record);
    co_await store_.log().durable(at.index);
  }

  /// Serves clients and replicas until close().
  /// @throws system_error if the log fails.
  awaitable<void> run(typename Env::acceptor clients, typename Env::acceptor replicas) {
    server_options options;
    options.channel.cluster = cluster_name;
    options.on_event = [this](const server_event& event) { report(event); };
    for_clients_.emplace(env_, std::move(clients), options);
    for_clients_->on(client_purpose, service_);
    options.channel.node = leader_node;
    options.channel.features = to_features(store_.kin());
    for_replicas_.emplace(env_, std::move(replicas), options);
    for_replicas_->on(replication_purpose, [this](basic_channel<Env>& on) { return serve_replica(on); });
    tasks_.spawn(store_.run());
    tasks_.spawn(store_.scrubber().run());
    tasks_.spawn(commit_batches());
    tasks_.spawn(for_clients_->run());
    tasks_.spawn(for_replicas_->run());
    co_await tasks_.join_passing_cancellation();
  }

  /// Stops accepting requests, answers those in flight, closes the connections, and ends run().
  awaitable<void> close() {
    if (for_clients_) co_await for_clients_->close();
    if (for_replicas_) co_await for_replicas_->close();
    tasks_.cancel();
  }

  [[nodiscard]] epoch_t epoch() const noexcept { return epoch_; }

  /// Returns "ok", or the problem that keeps this node from working.
  [[nodiscard]] std::string health() {
    if (store_.log().failure()) return "failed: " + store_.log().failure().message();
    const bool passed = is_disk_full(refusal_) && store_.has_room_for(refused_bytes_ + room_for_new_file);
    if (refusal_ && !passed) {
      return (is_disk_full(refusal_) ? "disk full: changes are refused: " : "changes are refused: ") +
             refusal_.message();
    }
    if (store_.snapshot_failure()) return "cannot write a snapshot: " + store_.snapshot_failure().message();
    if (const index_t at = store_.blocked_at())
      return "record " + std::to_string(at) + " is damaged, and no replica has it";
    return healthy;
  }

  static constexpr node_id leader_node = 1;

 private:
  static constexpr std::size_t room_for_new_file = 2 * log_format::segment_header_bytes;

  static source_options shipping(basic_store<Env>& store) {
    source_options made;
    made.scrubber = &store.scrubber();
    return made;
  }

  // A batch and its result, shared by the requests that wait for it.
  struct pending_batch {
    write_batch changes;
    bool done = false;
    std::error_code failure;
    position at;
    std::uint64_t number = 0;
  };

  awaitable<void> answer_write(operation op, const rpc_request& in, rpc_reply& out) {
    const change_request request = decode_or_refuse<change_request>(in.arguments);
    if (request.key.size() > max_key_bytes || request.value.size() > max_value_bytes) {
      throw rpc_error(refused_too_large, "key or value too large: at most " + std::to_string(max_key_bytes) + " and " +
                                             std::to_string(max_value_bytes) + " bytes");
    }
    while (open_batch_->changes.full()) {
      const std::error_code ec = co_await batch_done_.wait();  // woken by commit_batches(), which opens a new batch
      if (ec) throw std::system_error(ec);
    }
    const std::shared_ptr<pending_batch> batch = open_batch_;
    batch->changes.add({op, request.key, request.value});
    batch_started_.notify_one();
    while (!batch->done) {
      const std::error_code ec = co_await batch_done_.wait();  // woken by commit_batches() after each batch
      if (ec) throw std::system_error(ec);
    }
    if (batch->failure) {
      const std::string why = is_transient(batch->failure)
                                  ? "the leader can't store this now, and nothing was changed: "
                                  : "the leader's log failed: ";
      throw rpc_error(refused_storage, why + batch->failure.message());
    }
    change_reply reply;
    reply.at = batch->at;
    reply.batch = batch->number;
    reply.encode(out.body());
  }

  // A lack of disk space or of descriptors fails only this batch. The log accepts the next one.
  [[nodiscard]] bool is_transient(const std::error_code& failure) const {
    return !store_.log().failure() && !is_cancelled(failure) && failure != errc::closed;
  }

  void report_refusal(const std::error_code& failure, std::size_t bytes) {
    refused_bytes_ = bytes;
    if (failure == std::exchange(refusal_, failure)) return;
    if (failure) {
      events_.warning("changes are refused: " + failure.message() + "; they are taken again when that has passed");
    } else {
      events_.info("changes are taken again");
    }
  }

  awaitable<void> commit_batches() {
    for (;;) {
      while (open_batch_->changes.count() == 0) {
        const std::error_code ec = co_await batch_started_.wait();  // woken by answer_write()
        if (ec) throw std::system_error(ec);
      }
      const std::shared_ptr<pending_batch> batch = std::exchange(open_batch_, std::make_shared<pending_batch>());
      std::error_code failure;
      try {
        batch->at = store_.log().append(epoch_, batch->changes.payload());
        // Woken by the log's flusher, when the record is as safe as the sync policy promises.
        co_await store_.log().durable(batch->at.index);
        // Woken by basic_store::apply_new(). From then on a read sees the batch.
        failure = co_await store_.wait_applied(batch->at);
      } catch (const std::system_error& error) {
        failure = store_.log().failure() ? store_.log().failure() : error.code();
      }
      batch->failure = failure;
      batch->number = store_.state().counts().batches;
      batch->done = true;
      batch_done_.notify_all();
      if (store_.log().failure()) throw std::system_error(errc::log_failed, store_.failure_text());
      if (failure && !is_transient(failure)) throw std::system_error(failure, store_.directory());
      report_refusal(failure, batch->changes.payload().size());
    }
  }

  awaitable<void> status(rpc_reply& out) {
    status_reply reply;
    reply.role = "leader";
    reply.at = store_.state().at();
    reply.counts = store_.state().counts();
    reply.keys = store_.state().pairs().size();
    reply.followers = source_.followers().size();
    reply.leader = store_.state().leader_clients();
    reply.health = health();
    reply.encode(out.body());
    co_return;
  }

  void report(const server_event& event) {
    if (is_trouble(event)) events_.warning(event.text);
  }

  awaitable<void> serve_replica(basic_channel<Env>& on) {
    const std::string replica = "replica " + std::to_string(on.peer().node) + " at " + on.peer().address;
    events_.info(replica + " connected");
    std::string why = "it closed the connection";
    bool cancelled = false;
    try {
      co_await source_.serve(on);
    } catch (const std::system_error& error) {
      cancelled = is_cancelled(error.code());
      why = error.what();
    }
    if (cancelled) throw std::system_error(asio::error::operation_aborted);
    events_.info(replica + " disconnected: " + why);
  }

  Env& env_;
  basic_store<Env>& store_;
  const leader_events events_;
  basic_source<Env> source_;
  rpc_service service_;
  epoch_t epoch_ = 0;
  std::error_code refusal_;  // why the last batch failed, if it did
  std::size_t refused_bytes_ = 0;
  std::shared_ptr<pending_batch> open_batch_;
  wait_list batch_started_;  // open_batch_ has a change
  wait_list batch_done_;     // a batch was committed or has failed
  std::optional<basic_server<Env>> for_clients_;
  std::optional<basic_server<Env>> for_replicas_;
  task_group tasks_;
};

}  // namespace lockstep::cityhall
