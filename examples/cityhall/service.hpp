// service: a node's methods for clients.
//
// A put joins the open batch and waits. commit_batches() commits that batch as one record when the previous one is
// durable and applied. The client does not wait for the replicas.
#pragma once

#include "cityhall/replica.hpp"
#include "cityhall/watch.hpp"

#include <lockstep/service/batch_format.hpp>
#include <lockstep/service/operator_rule.hpp>

namespace lockstep::cityhall {

class service {
 public:
  /// @param unfit  why this node cannot lead; empty: it can.
  service(env& on, store& in, shipping_node& node, const node_events& events,
          const replicated::operator_rule& operators, std::string unfit)
      : env_(on),
        store_(in),
        node_(node),
        events_(events),
        operators_(operators),
        unfit_(std::move(unfit)),
        batch_started_(on.get_executor()),
        batch_done_(on.get_executor()) {
    methods.on(put_method,
               [this](const rpc_request& call, rpc_reply& out) { return write(operation::put, call, out); });
    methods.on(del_method,
               [this](const rpc_request& call, rpc_reply& out) { return write(operation::del, call, out); });
    methods.on(put_many_method, std::bind_front(&service::put_many, this));
    methods.on(get_method, std::bind_front(&service::get, this));
    methods.on(status_method, std::bind_front(&service::status, this));
    methods.on(log_writes_method, std::bind_front(&service::log_writes, this));
    methods.on(promote_method, std::bind_front(&service::promote, this));
    methods.on_stream(scan_method, std::bind_front(&service::scan, this));
    methods.on_stream(watch_method, std::bind_front(&service::follow, this));
  }

  rpc_service methods;

  [[nodiscard]] bool is_leader() const { return node_.leads() || node_.is_fenced(); }
  /// "ok" or "caught up" if the node can do its work; otherwise what it is doing, or what is wrong.
  [[nodiscard]] std::string health() const {
    shipping::basic_store<env>& files = node_.store();
    if (files.log().failure()) return "failed: " + files.log().failure().message();
    if (node_.is_fenced() || !node_.own_trouble().empty()) return node_.not_ready();
    if (const auto failed = node_.write_failure()) {
      return (is_disk_full(failed->code()) ? "disk full: " : "") + ("changes are refused: " + failed->code().message());
    }
    if (const auto& failed = files.snapshots().failure()) return "cannot write a snapshot: " + failed->code().message();
    if (const index_t at = files.scrubber().damaged(); node_.leads() && at > files.snapshots().at().index) {
      return "record " + std::to_string(at) + " is damaged, and no replica has it";
    }
    if (node_.leads()) return healthy;
    const follower_state now = node_.following().lag();
    const std::string& trouble = node_.following().trouble();
    if (!node_.following().is_connected()) return trouble.empty() ? "connecting" : "disconnected: " + trouble;
    if (now.caught_up && (node_.following().behind() == 0 || !node_.following().lags())) return "caught up";
    return "syncing (behind by " + std::to_string(std::max(now.lag_records, node_.following().behind())) + ")";
  }

  /// Runs until it is cancelled.
  awaitable<void> commit_batches() {
    for (bool refuses = false;;) {
      while (open_batch_->changes.count() == 0) (void)co_await batch_started_.wait();
      const std::shared_ptr<pending_batch> batch = std::exchange(open_batch_, std::make_shared<pending_batch>());
      const bytes_view payload = batch->changes.payload();
      try {
        batch->reply.at = co_await node_.commit({&payload, 1});
        batch->reply.batch = store_.data().counts().batches;
      } catch (const shipping::error& why) {
        batch->failure = why;
      }
      batch->is_done = true;
      batch_done_.notify_all();
      const std::optional<system_error> refusal = batch->failure ? node_.write_failure() : std::nullopt;
      if (refusal && !std::exchange(refuses, true)) {
        events_.warning("changes are refused: " + refusal->code().message() +
                        "; they are taken again when that has passed");
      }
      if (!batch->failure && std::exchange(refuses, false)) events_.info("changes are taken again");
    }
  }

 private:
  struct pending_batch {
    write_batch changes;
    bool is_done = false;
    std::optional<shipping::error> failure;
    change_reply reply;
  };

  template <class Request>
  static Request decode(const rpc_request& call) {
    const std::optional<Request> request = from_flat<Request>(call.arguments);
    if (!request) throw rpc_error(refused_malformed, "malformed request");
    return *request;
  }

  // A wildcard host is replaced by the host at which this node reaches the leader.
  [[nodiscard]] std::string leader_clients() const {
    const std::string& announced = node_.is_fenced() ? node_.successor().leader : store_.data().leader_clients();
    const std::optional<address> at = address::parse(announced), reached = address::parse(node_.leader_address());
    if (node_.leads() || !at || !reached || !at->is_wildcard()) return announced;
    return address(reached->host, at->port).to_string();
  }

  [[nodiscard]] rpc_error not_leader() const {
    if (node_.is(shipping::phase::waiting)) return {refused_not_leader, "this leader is fenced: " + node_.why_fenced()};
    const std::string self = node_.is_fenced() ? "this leader is fenced; " : "this is a replica; ";
    const std::string leader = leader_clients();
    return {refused_not_leader,
            self + (leader.empty() ? "its leader is not known yet" : "write to the leader at " + leader)};
  }

  static std::uint64_t client_of(const rpc_request& call) { return std::hash<const void*>()(call.peer); }

  [[nodiscard]] bool is_batch_closed() const {
    return open_batch_->changes.full() || (open_batch_->changes.count() != 0 && node_.is_full());
  }

  static bool is_too_large(const change_request& request) {
    return request.key.size() > max_key_bytes || request.value.size() > max_value_bytes;
  }

  awaitable<void> write(operation op, const rpc_request& call, rpc_reply& out) {
    if (!node_.leads()) throw not_leader();
    const auto request = decode<change_request>(call);
    if (is_too_large(request)) {
      throw rpc_error(refused_too_large, "key or value too large: at most " + std::to_string(max_key_bytes) + " and " +
                                             std::to_string(max_value_bytes) + " bytes");
    }
    shipping_node::pass pass(node_, {1, call.arguments.size()}, call.deadline);
    if (!pass.try_enter(env_.now())) co_await pass.wait(client_of(call));
    if (!pass.is_admitted()) co_return out.fail(refused_overloaded, overloaded_text);
    while (is_batch_closed()) (void)co_await batch_done_.wait();
    const std::shared_ptr<pending_batch> batch = open_batch_;
    batch->changes.add({op, request.key, op == operation::put ? request.value : std::string_view()});
    batch_started_.notify_one();
    while (!batch->is_done) (void)co_await batch_done_.wait();
    if (!batch->failure) pass.finish();
    if (!batch->failure) co_return write_flat(out.body(), batch->reply);
    if (batch->failure->kind() == shipping::fault::not_leader) throw not_leader();
    const bool is_unchanged = batch->failure->kind() == shipping::fault::unavailable;
    throw rpc_error(refused_storage, batch->failure->what() + std::string(is_unchanged ? "; nothing was changed" : ""));
  }

  awaitable<void> put_many(const rpc_request& call, rpc_reply& out) {
    if (!node_.leads()) throw not_leader();
    const std::optional<replicated::batch_requests> requests = replicated::batch_requests::decode(call.arguments);
    if (!requests) throw rpc_error(refused_malformed, "malformed request");
    shipping_node::pass pass(node_, load_of(requests->all), call.deadline);
    if (!pass.try_enter(env_.now())) co_await pass.wait(client_of(call));
    if (!pass.is_admitted()) co_return out.fail(refused_overloaded, overloaded_text);
    while (is_batch_closed()) (void)co_await batch_done_.wait();
    const std::shared_ptr<pending_batch> batch = open_batch_;
    std::size_t taken = 0;
    for (; taken < requests->all.size() && !batch->changes.full(); ++taken) {
      const std::optional<change_request> request = from_flat<change_request>(requests->all[taken]);
      if (!request || is_too_large(*request)) break;
      batch->changes.add({operation::put, request->key, request->value});
    }
    batch_started_.notify_one();
    while (taken != 0 && !batch->is_done) (void)co_await batch_done_.wait();
    if (taken != 0 && !batch->failure) pass.finish();
    replicated::batch_answers answers(out.body());
    if (!batch->failure || batch->failure->kind() == shipping::fault::outcome_unknown) answers.set_taken(taken);
    for (std::size_t i = 0; i < taken && !batch->failure; ++i) answers.add(batch->reply.at, {});
  }

  void require_copy() const {
    if (!node_.has_copy()) throw rpc_error(refused_not_leader, "this replica has no copy of the data yet: " + health());
  }

  awaitable<void> wait_for(position wanted) {
    const error_code ec = co_await node_.store().wait_applied(wanted);
    if (ec == errc::diverged) {
      throw rpc_error(refused_lost, "the record of epoch " + std::to_string(wanted.epoch) + " at index " +
                                        std::to_string(wanted.index) +
                                        " is lost: the history goes on without it, at epoch " +
                                        std::to_string(store_.at().epoch));
    }
    if (ec) throw system_error(ec);
  }

  awaitable<void> get(const rpc_request& call, rpc_reply& out) {
    const auto request = decode<get_request>(call);
    out.allow_repeat();
    if (request.min_position.index == 0) require_copy();
    if (request.min_position.index != 0 || !node_.store().is_readable()) co_await wait_for(request.min_position);
    const std::string* const value = store_.data().find(request.key);
    write_flat(out.body(), get_reply{store_.at(), value != nullptr, value ? std::string_view(*value) : ""});
  }

  // Copies one page at a time, because the state may change while a write to the client waits.
  awaitable<void> scan(const rpc_request& call, rpc_item_writer& out) {
    constexpr std::size_t page_bytes = std::size_t{64} << 10;
    const auto request = decode<scan_request>(call);
    require_copy();
    std::uint64_t left = request.limit == 0 ? UINT64_MAX : request.limit;
    for (std::optional<std::string> after;;) {
      if (!call.has_room()) co_await call.wait_for_room();
      co_await wait_for(position());
      std::vector<byte_buffer> items;
      std::string_view last;
      std::size_t bytes = 0;
      store_.data().scan(request.prefix, after ? &*after : nullptr, [&](std::string_view key, std::string_view value) {
        items.push_back(flat_bytes(change_item{0, {operation::put, last = key, value}}));
        bytes += items.back().size();
        return --left != 0 && bytes < page_bytes;
      });
      after = last;
      for (const byte_buffer& each : items) co_await out.write(each.view());
      if (bytes < page_bytes || left == 0) co_return;
    }
  }

  awaitable<void> follow(const rpc_request& call, rpc_item_writer& out) {
    const std::string prefix(decode<scan_request>(call).prefix);
    for (watch changes(store_, node_.log(), prefix);;) {
      const record_batch records = co_await changes.next();
      std::vector<byte_buffer> items;
      for (const record each : records) {
        const auto batch = each.kind == data_record ? write_batch_view::parse(each.payload) : std::nullopt;
        if (!batch) continue;
        batch->for_each([&](const entry& change) {
          if (change.key.starts_with(prefix)) items.push_back(flat_bytes(change_item{each.index, change}));
        });
      }
      for (const byte_buffer& each : items) co_await out.write(each.view());
    }
  }

  awaitable<void> status(const rpc_request& /*call*/, rpc_reply& out) {
    const kv_state& now = store_.data();
    write_flat(out.body(), status_reply{is_leader() ? "leader" : "replica", now.at(), now.counts(), now.pairs().size(),
                                        node_.followers().count(), leader_clients(), health()});
    co_return;
  }

  awaitable<void> log_writes(const rpc_request& /*call*/, rpc_reply& out) {
    write_flat(out.body(), node_.log().writes_directly());
    co_return;
  }

  awaitable<void> promote(const rpc_request& call, rpc_reply& out) {
    const std::string objection = operators_.check(*call.peer, "promote this node");
    if (!objection.empty()) throw rpc_error(refused_promotion, objection);
    if (!unfit_.empty()) throw rpc_error(refused_promotion, unfit_);
    try {
      const std::string loss = co_await node_.promote(decode<bool>(call));
      write_flat(out.body(), loss);
    } catch (const shipping::error& why) {
      throw rpc_error(refused_promotion, why.what());
    }
  }

  env& env_;
  store& store_;
  shipping_node& node_;
  const node_events& events_;
  const replicated::operator_rule& operators_;
  const std::string unfit_;
  std::shared_ptr<pending_batch> open_batch_ = std::make_shared<pending_batch>();
  wait_list batch_started_;  // open_batch_ has a change
  wait_list batch_done_;     // a batch was committed or has failed
};

}  // namespace lockstep::cityhall
