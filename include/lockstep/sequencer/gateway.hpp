// Serves a sequencer's clients on a member.
#pragma once

#include "lockstep/sequencer/detail/client_calls.hpp"
#include "lockstep/sequencer/member.hpp"

namespace lockstep::sequencer {

/// Lets a sequencer::basic_client send and subscribe through a member. Pass it to serve() beside that member:
///
/// @code
///   const auto member = co_await sequencer::member::open(env, options);
///   sequencer::gateway clients(*member);
///   co_await serve(env, where, *member, clients);
/// @endcode
///
/// Any process that can connect may send, and may read the whole order.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_gateway {
 public:
  /// Prepares the clients' rpc methods.
  /// @param local_member  outlives this, and this outlives its server.
  explicit basic_gateway(basic_member<Env>& local_member);
  basic_gateway(const basic_gateway&) = delete;

  /// The server's handshake options: the member's cluster and id. serve() calls it.
  [[nodiscard]] channel_options hello() const {
    channel_options made;
    made.cluster = member_.options().cluster;
    made.node = member_.options().id;
    return made;
  }
  /// Registers the clients' connections with a server. serve() calls it.
  void serve_on(basic_server<Env>& port) { port.on(detail::client_calls::purpose, service_); }

 private:
  using sent_message = detail::client_calls::sent_message;
  using batch = std::vector<detail::client_calls::ordered_message>;
  using read_place = typename basic_append_log<Env>::read_place;

  static constexpr duration readiness_period = std::chrono::milliseconds(250);

  void require_ready() const {
    const std::string why = member_.not_ready();
    if (!why.empty()) throw rpc_error(detail::client_calls::not_ready, why);
  }
  awaitable<std::uint64_t> log_time();
  awaitable<void> watch_readiness();
  awaitable<outcome> submit(sent_message sent);
  awaitable<void> stream_after(position last, rpc_writer<batch>& out, const rpc_request& request);
  void require_in_order(const position& last) const;
  batch read_after(index_t last, read_place& place) const;

  basic_member<Env>& member_;
  rpc_service service_;
};

using gateway = basic_gateway<real::env>;

// --- implementation

template <environment Env>
basic_gateway<Env>::basic_gateway(basic_member<Env>& local_member) : member_(local_member) {
  namespace calls = detail::client_calls;
  service_.on(calls::log_time, [this](rpc_nothing) { return log_time(); });
  service_.on(calls::watch_readiness, [this](rpc_nothing, rpc_writer<rpc_nothing>&) { return watch_readiness(); });
  service_.on(calls::submit, [this](sent_message sent) { return submit(std::move(sent)); });
  service_.on(calls::subscribe, [this](position last, rpc_writer<batch>& out, const rpc_request& request) {
    return stream_after(last, out, request);
  });
}

template <environment Env>
awaitable<std::uint64_t> basic_gateway<Env>::log_time() {
  require_ready();
  co_return member_.node().log_time_ns();
}

template <environment Env>
awaitable<void> basic_gateway<Env>::watch_readiness() {
  for (;;) {
    require_ready();
    co_await sleep_for(member_.env(), readiness_period);
  }
}

template <environment Env>
awaitable<outcome> basic_gateway<Env>::submit(sent_message sent) {
  const std::size_t most = member_.options().ordering.log.max_payload_bytes - entry_head_bytes;
  if (sent.payload.size() > most) {
    throw rpc_error(detail::client_calls::too_large, "a message may have " + std::to_string(most) + " bytes");
  }
  const submission message{sent.sender, sent.n, sent.time_ns, as_bytes(sent.payload)};
  const outcome done = co_await member_.node().submit(message, duration::max());
  co_return done;
}

// A member without a leader still sends what it has delivered.
template <environment Env>
awaitable<void> basic_gateway<Env>::stream_after(position last, rpc_writer<batch>& out, const rpc_request& request) {
  basic_node<Env>& ordering = member_.node();
  read_place place;
  for (std::optional<std::uint64_t> compared_at;;) {  // the log's rewinds() when it last had `last`
    co_await request.wait_for_room();
    const bool can_read = ordering.settled() && ordering.delivered().index >= last.index;
    if (can_read && std::exchange(compared_at, ordering.log().rewinds()) != ordering.log().rewinds()) {
      require_in_order(last);
      place = {};
    }
    if (!can_read || ordering.delivered().index == last.index) {
      require_ready();
      (void)co_await member_.wait_for_delivery(member_.env().now() + readiness_period);
      continue;
    }
    const batch messages = read_after(last.index, place);
    last = messages.back().at;
    co_await out.write(messages);
    co_await sleep_for(member_.env(), duration(0));  // a fast reader of a long order must not hold the executor
  }
}

template <environment Env>
void basic_gateway<Env>::require_in_order(const position& last) const {
  if (last.epoch == 0 || member_.node().log().position_at(last.index) == last) return;
  require_ready();  // otherwise this member may be the one that is wrong
  if (!lockstep::detail::is_intact(member_.node().log(), last.index)) throw system_error(errc::corrupt);
  throw rpc_error(detail::client_calls::diverged, "message " + std::to_string(last.index) + " has left the order");
}

// Doxygen takes the handler of a function-try-block for another function.
/// @cond
template <environment Env>
auto basic_gateway<Env>::read_after(index_t last, read_place& place) const -> batch try {
  if (place.next != last + 1) {
    place = {};
    place.next = last + 1;
  }
  const record_batch records = member_.node().log().read(place, 64 << 10);
  if (records.empty()) throw system_error(errc::corrupt);
  batch messages;
  for (const record each : records.up_to(member_.node().delivered().index)) {
    const entry message = decode_entry(each.payload).value();
    messages.push_back(
        {each.position(), {message.sender, message.n, message.time_ns, std::string(as_text(message.payload))}});
  }
  return messages;
} catch (const system_error& error) {
  if (error.code() == errc::corrupt) member_.node().suspect(last + 1);
  throw;
}
/// @endcond

}  // namespace lockstep::sequencer
