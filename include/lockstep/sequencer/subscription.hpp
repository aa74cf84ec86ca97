// subscription: reads a sequencer's order from another process. See sequencer/client.hpp.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/sequencer/detail/client_link.hpp"
#include "lockstep/sequencer/program.hpp"

namespace lockstep::sequencer {

/// Gets each message from a number on, once and in order, from any member. It has its own connection, so a slow reader
/// delays no sender, and it may outlive its client.
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_subscription {
 public:
  /// Starts at the message with the number `first`. Nothing is requested before the first next().
  /// @param first  0 counts as 1.
  basic_subscription(Env& env, const client_options& options, index_t first)
      : link_(std::make_unique<detail::client_link<Env>>(env, options)) {
    last_.index = std::max<index_t>(first, 1) - 1;
  }

  /// Waits for the next message, through any failovers. One call at a time; do not move or destroy this object
  /// meanwhile.
  /// @return a message whose payload is valid until the next call.
  /// @throws system_error: diverged, if a message that it has returned has left the order. That needs members without
  ///   quorum_acks, or a group that has lost its data.
  /// Cancellation: throws operation_aborted; nothing was read.
  awaitable<delivered> next();

 private:
  using batch = std::vector<detail::client_calls::ordered_message>;

  awaitable<void> fetch();

  std::unique_ptr<detail::client_link<Env>> link_;
  std::optional<rpc_reader<batch, typename basic_rpc_peer<Env>::stream_type>> stream_;
  batch fetched_;
  std::size_t returned_ = 0;  // of fetched_
  position last_;             // that was returned
};

using subscription = basic_subscription<real::env>;

// --- implementation

template <environment Env>
awaitable<delivered> basic_subscription<Env>::next() {
  co_await lockstep::detail::yield_to_cancellation();
  while (returned_ == fetched_.size()) {
    co_await fetch();
    co_await lockstep::detail::cancellation_point();
  }
  const auto& [at, sent] = fetched_[returned_++];
  delivered found;
  found.at = last_ = at;
  found.message = {sent.sender, sent.n, sent.time_ns, as_bytes(sent.payload)};
  co_return found;
}

template <environment Env>
awaitable<void> basic_subscription<Env>::fetch() {
  if (!stream_) {
    const auto peer = co_await link_->connect();
    auto opened = co_await peer->open_stream(detail::client_calls::subscribe, last_);
    stream_.emplace(std::move(opened));
  }
  std::optional<batch> arrived = co_await stream_->next();
  if (arrived) {
    fetched_ = std::move(*arrived);
    returned_ = 0;
    link_->on_success();
    co_return;
  }
  const rpc_status ended = stream_->status();
  stream_.reset();
  if (ended.remote_code() == detail::client_calls::diverged) throw system_error(errc::diverged, ended.text());
  link_->leave(ended.message());
}

}  // namespace lockstep::sequencer
