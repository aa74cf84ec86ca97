// A sequencer's client in another process.
#pragma once

#include "lockstep/sequencer/detail/client_sender.hpp"
#include "lockstep/sequencer/subscription.hpp"

namespace lockstep::sequencer {

/// Sends messages into a sequencer's order from any process, each once, and reads that order.
///
/// @code
///   sequencer::client orders(env, sequencer::client_options("lines", members));
///   const sequencer::outcome done = co_await orders.say(as_bytes("hello"));    // done.index is its number
///   sequencer::subscription feed = orders.subscribe(1);
///   const sequencer::delivered first = co_await feed.next();
/// @endcode
///
/// The members need a sequencer::gateway. docs/sequencer.md has the guarantees.
///
/// The client uses one member at a time, and moves on when that fails or is not ready. It stores nothing durably, so
/// the outcome of a message is unknown if the process ends before its answer. Destroying it ends its calls as a timeout
/// does.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_client {
 public:
  /// Makes a client without waiting for a connection.
  /// @param env  must stay valid until its executor has run its last handler.
  /// @throws invalid_argument: there are no members.
  basic_client(Env& env, client_options options)
      : env_(env), options_(std::move(options)), sender_(std::make_shared<detail::client_sender<Env>>(env, options_)) {}
  basic_client(const basic_client&) = delete;
  ~basic_client() { sender_->stop(); }

  /// As basic_member::say(). At most 64 messages are under way at a time.
  /// @param payload  is copied at once. @throws system_error: record_too_large.
  awaitable<outcome> say(bytes_view payload, duration limit = duration::max()) {
    return detail::client_sender<Env>::say(sender_, std::string(as_text(payload)), limit);
  }

  /// Reads the order from the message with the number `first` on, which need not exist yet.
  [[nodiscard]] basic_subscription<Env> subscribe(index_t first) const { return {env_, options_, first}; }

 private:
  Env& env_;
  const client_options options_;
  const std::shared_ptr<detail::client_sender<Env>> sender_;
};

using client = basic_client<real::env>;

}  // namespace lockstep::sequencer
