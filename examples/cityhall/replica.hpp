// replica: follows a leader's log, reconnects by itself, and serves reads.
//
// follow() runs the library's follower, which appends the leader's records to the local log. As on the leader,
// basic_store::apply_all() applies them once they are durable.
#pragma once

#include "cityhall/service.hpp"

#include <lockstep/async/uncancellable.hpp>
#include <lockstep/catchup/follower.hpp>
#include <lockstep/rpc/link.hpp>
#include <lockstep/rpc/server.hpp>

#include <algorithm>
#include <functional>
#include <string>
#include <utility>

namespace lockstep::cityhall {

/// The replica's callbacks for log messages and progress.
struct replica_events {
  std::function<void(const std::string& text)> info = [](const std::string&) {};
  std::function<void(const std::string& text)> warning = [](const std::string&) {};
  /// A catch-up counts records, a snapshot bytes. Each has ended when done == total.
  std::function<void(std::uint64_t done, std::uint64_t total)> progress = [](std::uint64_t, std::uint64_t) {};
  std::function<void(std::uint64_t done, std::uint64_t total)> snapshot_progress = [](std::uint64_t, std::uint64_t) {};
  std::function<void()> health_changed = [] {};  ///< called before the change is logged
  std::function<void()> position_changed = [] {};
};

struct replica_options {
  replica_options() {}

  address leader;
  node_id id = 2;
  repair on_divergence = repair::save_and_truncate;
  /// Also follows a leader whose history is unrelated or older. The local data is set aside first.
  bool take_any_history = false;
  duration idle_timeout = std::chrono::seconds(5);  ///< the leader sends a heartbeat twice a second
};

inline channel_options hello_of(const replica_options& replica) {
  channel_options hello;
  hello.cluster = cluster_name;
  hello.node = replica.id;
  hello.purpose = replication_purpose;
  hello.idle_timeout = replica.idle_timeout;
  return hello;
}

template <environment Env>
class basic_replica : follower_events {
 public:
  basic_replica(Env& env, basic_store<Env>& store, replica_options options, replica_events events)
      : env_(env),
        store_(store),
        options_(std::move(options)),
        events_(std::move(events)),
        follower_(env, store.log(), *this, follow_options(options_, store)),
        link_(env, options_.leader, connect_options(), [this](basic_channel<Env>& up) { return follow(up); }),
        tasks_(env.get_executor()) {
    serve_reads(service_, store_);
    const auto refuse = [this](const rpc_request&, rpc_reply& out) { return refuse_write(out); };
    service_.on(put_method, refuse);
    service_.on(del_method, refuse);
    service_.on(status_method, [this](const rpc_request&, rpc_reply& out) { return status(out); });
    store_.on_applied = [this](const record& applied) { report_applied(applied); };
  }

  /// Follows the leader until close().
  /// @param readers  accepts the clients; without it no reads are served.
  /// @throws system_error if the log fails, or on divergence with repair::stop.
  awaitable<void> run(std::optional<typename Env::acceptor> readers) {
    if (readers) {
      server_options options;
      options.channel.cluster = cluster_name;
      options.on_event = [this](const server_event& event) { report(event); };
      for_readers_.emplace(env_, std::move(*readers), options);
      for_readers_->on(client_purpose, service_);
      tasks_.spawn(for_readers_->run());
    }
    tasks_.spawn(store_.run());
    tasks_.spawn(store_.scrubber().run());
    tasks_.spawn(link_.run());
    co_await tasks_.join_passing_cancellation();
    if (fatal_) std::rethrow_exception(fatal_);
  }

  /// Answers the reads in flight, disconnects from the leader, and ends run().
  awaitable<void> close() {
    if (for_readers_) co_await for_readers_->close();
    co_await link_.close();
    tasks_.cancel();
  }

  /// Returns a human-readable state: "caught up", "syncing (behind by 3)", "disconnected: …".
  [[nodiscard]] std::string health() const {
    if (store_.log().failure()) return "failed: " + store_.log().failure().message();
    const follower_state now = follower_.state();
    const link_report& connection = link_.report();
    if (store_.snapshot_failure()) return "cannot write a snapshot: " + store_.snapshot_failure().message();
    if (!now.connected) return connection.text.empty() ? "connecting" : "disconnected: " + connection.text;
    return now.caught_up ? "caught up" : "syncing (behind by " + std::to_string(now.lag_records) + ")";
  }
  [[nodiscard]] follower_state following() const { return follower_.state(); }

 private:
  static follower_options follow_options(const replica_options& from, basic_store<Env>& store) {
    follower_options options;
    options.scrubber = &store.scrubber();
    options.on_divergence = from.on_divergence;
    return options;
  }

  link_options connect_options() {
    link_options options;
    options.channel = hello_of(options_);
    options.channel.admit = [this](const peer_info& leader) { return admit(leader); };
    options.on_change = [this](const link_report& connection) { report(connection); };
    return options;
  }

  // Follows over one connection. An error that reconnecting cannot fix stops the replica.
  awaitable<void> follow(basic_channel<Env>& up) {
    if (must_clear_) co_await clear();
    try {
      co_await follower_.run(up);
    } catch (const std::system_error& error) {
      const std::error_code ec = error.code();
      store_.drop_snapshot();
      if (ec == errc::log_failed || store_.log().failure() || (ec == errc::diverged && stops())) {
        fatal_ = std::current_exception();
        tasks_.cancel();
      }
      if (ec == errc::stale_epoch) leader_is_older(error.what());
      throw;
    }
  }

  // --- admitting a leader

  [[nodiscard]] bool stops() const noexcept { return options_.on_divergence == repair::stop; }
  [[nodiscard]] bool holds_data() const noexcept { return store_.state().counts().entries != 0; }
  [[nodiscard]] std::string keys_held() const {
    const std::size_t keys = store_.state().pairs().size();
    return std::to_string(keys) + (keys == 1 ? " key" : " keys");
  }

  // Runs in each handshake, so that the leader can log the reason for a refusal too.
  std::optional<refusal> admit(const peer_info& leader) {
    announced_ = from_features(leader.features);
    const lineage own = store_.kin();
    const kinship found = compare(own, announced_);
    // A leader of an older version announces nothing, so the decision from its last connection is kept.
    const bool may_clear = !stops() && (options_.take_any_history || !holds_data());
    must_clear_ = may_clear && (found != kinship::same || (must_clear_ && announced_ == lineage()));
    if (stops() || found == kinship::same || must_clear_) return std::nullopt;
    return refusal(announced_.epoch < own.epoch ? errc::stale_epoch : errc::diverged, refusal_text(found));
  }

  // Handles a leader of an older version, which announces nothing and was refused because of its records.
  void leader_is_older(const std::string& text) {
    if (announced_.epoch != 0 || stops()) return;
    must_clear_ = options_.take_any_history || !holds_data();
    if (!must_clear_) throw std::system_error(errc::stale_epoch, text + ": " + refusal_text(kinship::older));
  }

  // The text is sent to the leader too, and so is limited to 255 bytes.
  [[nodiscard]] std::string refusal_text(kinship found) {
    found_older_ = found_older_ || found == kinship::older;
    const std::string remedy = ". If it is the right one, start the replica with --on-divergence replace";
    if (found == kinship::foreign) {
      return "this replica keeps its " + keys_held() + ": the leader's history has nothing in common with it" + remedy +
             "; if not, start a leader on a copy of the replica's directory";
    }
    return "this replica has records, up to epoch " + std::to_string(store_.kin().epoch) +
           ", that the leader lacks: it was restored from an older copy, or was replaced" + remedy;
  }

  // @param common  the last record that both keep; {}: none.
  [[nodiscard]] kinship kinship_after(const position& common) {
    const lineage own = store_.kin();
    const bool is_named = own.history != 0 && own.history == announced_.history;
    if (common == position{} && !is_named) return kinship::foreign;
    const position& parted = common == position{} ? store_.log().base() : common;
    return found_older_ ? kinship::older : compare_after(parted, store_.log().last());
  }

  // --- dropping data that the leader lacks

  awaitable<void> clear() {
    if (holds_data()) co_await set_aside();
    co_await uncancellable(store_.clear());
    must_clear_ = found_older_ = false;
  }

  awaitable<void> set_aside() {
    const std::string keys = keys_held();
    const std::string kept = co_await store_.set_aside();
    events_.warning("this replica takes the leader's history in place of its own; the " + keys +
                    " that it held are set aside in " + kept +
                    ". To recover them, start a leader there: " + "cityhall leader --data-dir " + kept);
  }

  void report(const link_report& connection) {
    events_.health_changed();
    if (connection.state == link_state::waiting && connection.error) {
      const auto wait = std::chrono::duration_cast<std::chrono::milliseconds>(connection.next_attempt - env_.now());
      events_.warning("disconnected from leader " + connection.where.to_string() + ": " + connection.text +
                      "; next attempt in " + std::to_string(wait.count()) + " ms");
      events_.progress(0, 0);
      events_.snapshot_progress(0, 0);
    }
  }

  void report(const server_event& event) {
    if (is_trouble(event)) events_.warning(event.text);
  }

  // --- follower_events

  void subscribed(const position& have, index_t source_last) override {
    catching_up_from_ = have.index;
    catching_up_to_ = source_last;
    found_older_ = false;
    if (announced_.history != 0 && store_.kin().history == 0) tasks_.spawn(learn_history(announced_.history));
    events_.health_changed();
    if (source_last > have.index) {
      events_.info("connected to leader " + options_.leader.to_string() + ", behind by " +
                   std::to_string(source_last - have.index));
    } else {
      events_.info("connected to leader " + options_.leader.to_string());
    }
  }

  void caught_up(const position& at) override {
    events_.health_changed();
    tasks_.spawn(report_caught_up(at));
  }

  // Waits first, so that this line is logged after those of the applied batches.
  awaitable<void> report_caught_up(position at) {
    const std::error_code ec = co_await store_.wait_applied(at);
    if (!ec) events_.info("caught up at index " + std::to_string(at.index));
  }

  // Stores the name of the history, which older versions did not keep.
  awaitable<void> learn_history(history_id history) {
    try {
      co_await store_.remember_history(history);
    } catch (const std::system_error& error) {
      if (is_cancelled(error.code())) throw;
      events_.warning(error.what());
    }
  }

  // Called before anything is saved. A leader of an older version can be judged only by its records.
  repair nothing_common(index_t, index_t, index_t) override {
    const bool follows = !holds_data() || options_.take_any_history || kinship_after(position()) == kinship::same;
    return follows ? options_.on_divergence : repair::stop;
  }

  awaitable<void> diverged(position common, index_t first_lost, index_t last_lost, std::string saved_to) override {
    const kinship found = stops() || !holds_data() ? kinship::same : kinship_after(common);
    if (found != kinship::same && !options_.take_any_history) {
      throw std::system_error(found == kinship::older ? errc::stale_epoch : errc::diverged, refusal_text(found));
    }
    const bool starts_over = common == position{} || !store_.continues_without(common.index);
    if (!stops() && holds_data() && (starts_over || found != kinship::same)) co_await set_aside();
    if (found == kinship::foreign) co_await store_.remember_history(0);
    events_.warning("diverged from the leader after index " + std::to_string(common.index) + " (epoch " +
                    std::to_string(common.epoch) + "): records " + std::to_string(first_lost) + " to " +
                    std::to_string(last_lost) + " are not the leader's" +
                    (saved_to.empty() ? std::string() : ", saved to " + saved_to + " and cut off"));
    if (!stops()) co_await store_.discard_snapshot_after(common.index);
  }

  awaitable<void> snapshot_begin(position upto, std::uint64_t size) override {
    events_.info("the leader no longer keeps what is missing here: taking its snapshot at index " +
                 std::to_string(upto.index) + " (" + std::to_string(size) + " bytes)");
    arriving_upto_ = upto;
    arriving_size_ = size;
    arrived_ = 0;
    store_.begin_snapshot(size);
    if (announced_.history != 0) co_await store_.remember_history(announced_.history);
  }
  awaitable<void> snapshot_chunk(bytes_view bytes) override {
    co_await store_.take_snapshot(bytes);
    arrived_ += bytes.size();
    events_.snapshot_progress(arrived_, arriving_size_);
  }
  awaitable<void> snapshot_end() override {
    co_await store_.install_snapshot(arriving_upto_);
    events_.info("snapshot installed");
  }

  // --- reports and requests

  void report_applied(const record& applied) {
    if (applied.kind == data_record) {
      const auto batch = write_batch_view::parse(applied.payload);
      const std::uint32_t entries = batch ? batch->count() : 0;
      // A long catch-up reports its progress instead of each batch.
      const bool few = catching_up_to_ - catching_up_from_ <= 1000 || applied.index > catching_up_to_;
      if (few) {
        events_.info("synced segment " + std::to_string(store_.state().counts().batches) + " (" +
                     std::to_string(entries) + (entries == 1 ? " entry" : " entries") + ") at index " +
                     std::to_string(applied.index));
      }
    }
    if (applied.index <= catching_up_to_) {
      events_.progress(applied.index - catching_up_from_, catching_up_to_ - catching_up_from_);
    }
    events_.position_changed();
  }

  // Returns the address for writes. A wildcard host is replaced by the host at which this replica reaches the leader.
  [[nodiscard]] std::string leader_clients() const {
    const std::string& announced = store_.state().leader_clients();
    std::optional<address> at = address::parse(announced);
    if (!at || !at->is_wildcard()) return announced;
    return address(options_.leader.host, at->port).to_string();
  }

  awaitable<void> refuse_write(rpc_reply& out) {
    const std::string leader = leader_clients();
    out.fail(refused_not_leader, leader.empty() ? "this is a replica; its leader is not known yet"
                                                : "this is a replica; write to the leader at " + leader);
    co_return;
  }

  awaitable<void> status(rpc_reply& out) {
    status_reply reply;
    reply.role = "replica";
    reply.at = store_.state().at();
    reply.counts = store_.state().counts();
    reply.keys = store_.state().pairs().size();
    reply.leader = leader_clients();
    reply.health = health();
    reply.encode(out.body());
    co_return;
  }

  Env& env_;
  basic_store<Env>& store_;
  const replica_options options_;
  const replica_events events_;
  basic_follower<Env> follower_;
  basic_link<Env> link_;
  rpc_service service_;
  std::optional<basic_server<Env>> for_readers_;
  std::exception_ptr fatal_;
  index_t catching_up_from_ = 0;
  index_t catching_up_to_ = 0;
  lineage announced_;         // by the leader of the latest handshake
  bool must_clear_ = false;   // all data is dropped before that leader is followed
  bool found_older_ = false;  // a leader was refused as older, and none was followed since
  position arriving_upto_;
  std::uint64_t arriving_size_ = 0;
  std::uint64_t arrived_ = 0;
  task_group tasks_;
};

}  // namespace lockstep::cityhall
