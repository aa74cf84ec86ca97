// The serving side of an rpc peer: admits requests, runs their handlers on reusable workers, and sends the answers.
#pragma once

#include "lockstep/async/detail/spawn.hpp"
#include "lockstep/rpc/detail/peer_state.hpp"

namespace lockstep::detail {

template <class Env, class Stream>
inline void peer_state<Env, Stream>::interrupt(worker& of, stop_t why) {
  if (!of.handler || of.stopped != stop_t::no) return;
  of.stopped = why;
  served_.erase(of.id);
  of.stop.emit(asio::cancellation_type::terminal);
}

template <class Env, class Stream>
inline awaitable<void> peer_state<Env, Stream>::serve(worker& me) {
  for (;;) {
    try {
      if (me.handler->unary) {
        co_await me.handler->unary(me.request, me.reply);
      } else {
        co_await me.handler->stream(me.request, me);
      }
    } catch (const rpc_error& error) {
      me.reply.fail(error.code(), error.what());
    } catch (const std::exception& error) {
      me.reply.fail(0, error.what());
    } catch (...) {
      me.reply.fail(0, "unknown exception");
    }
    if (me.stopped != stop_t::no) {
      if (me.stopped == stop_t::by_server) send_control({rpc_kind::failure, rpc_cause::interrupted, me.id, 0});
      co_return;
    }
    served_.erase(me.id);
    if (!try_answer(me)) co_await answer(me);
    if (me.stopped != stop_t::no || ended_) co_return;
    me.handler = nullptr;
    if (me.arguments.capacity() > max_kept_bytes) me.arguments = byte_buffer();
    if (me.reply.body().capacity() > max_kept_bytes) me.reply.body() = byte_buffer();
    idle_.push_back(&me);
    if (closing_) work_ended.notify_all();
    parked waiter;
    co_await waiter.wait(executor, me.idle);
    if (waiter.result()) co_return;
  }
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::try_answer(worker& me) {
  encoded_answer encoded;
  encode(me, encoded);
  if (me.reply.body().size() > channel.options().copy_bytes) return false;
  return channel.try_send(static_cast<std::uint8_t>(encoded.kind), me.id, encoded.parts);
}

template <class Env, class Stream>
inline awaitable<void> peer_state<Env, Stream>::answer(worker& me) {
  encoded_answer encoded;
  encode(me, encoded);
  try {
    co_await channel.send(static_cast<std::uint8_t>(encoded.kind), me.id, encoded.parts);
    co_return;
  } catch (const system_error& error) {
    if (error.code() != errc::frame_too_large) co_return;  // the reader reports this error
  }
  const std::size_t size = me.reply.body().size();
  me.reply.reset();
  me.reply.fail(0, std::string(result_too_large_text) + " of a frame: " + std::to_string(size) + " bytes, of " +
                       std::to_string(channel.options().max_frame_bytes) + " allowed");
  if (!try_answer(me)) send_control({rpc_kind::failure, rpc_cause::handler, me.id, 0});
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_request(const frame_view& frame) {
  const auto message = rpc_request_message::decode(frame.payload);
  if (!message || frame.id / rpc_slots == 0) return false;
  using place = typename served_table<worker>::place;
  const place at = served_.look(frame.id);
  if (at == place::taken) return false;
  if (at == place::taken_by_earlier) interrupt(*served_.holder(frame.id), stop_t::by_caller);

  const auto refuse = [&](rpc_cause cause, std::uint32_t limit = 0) {
    send_control({rpc_kind::failure, cause, frame.id, limit});
    return true;
  };
  if (closing_) return refuse(rpc_cause::closing);
  const rpc_service::entry* const handler = service.find(message->method);
  const bool wants_stream = message->credit != 0;
  if (!handler || message->method == rpc_probe_method || static_cast<bool>(handler->stream) != wants_stream) {
    return refuse(rpc_cause::unknown_method);
  }
  if (idle_.empty() && workers_.size() >= options.max_requests) {
    return refuse(rpc_cause::overloaded, static_cast<std::uint32_t>(options.max_requests));
  }
  start(frame.id, *message, *handler);
  return true;
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::start(std::uint64_t id, const rpc_request_message& message,
                                           const rpc_service::entry& handler) {
  const bool fresh = idle_.empty();
  const auto place = fresh ? workers_.emplace(workers_.end(), *this) : workers_.end();
  worker& chosen = fresh ? *place : *idle_.back();
  if (!fresh) idle_.pop_back();
  chosen.id = id;
  chosen.handler = &handler;
  chosen.arguments.clear();
  chosen.arguments.append(message.arguments);
  chosen.reply.reset();
  chosen.credit = message.credit;
  chosen.request.method = message.method;
  chosen.request.arguments = chosen.arguments.view();
  chosen.request.peer = &channel.peer();
  chosen.request.deadline = message.time_left_ms == 0 ? time_point::max()
                                                      : saturating_add(channel.environment().now(),
                                                                       std::chrono::milliseconds(message.time_left_ms));
  served_.insert(id, chosen);
  if (fresh) {
    spawn_cancellable(executor, serve(chosen), chosen.stop.slot(), worker_end(this->shared_from_this(), place));
  } else {
    chosen.idle->resume_now({});
  }
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_cancel(const frame_view& frame) {
  if (worker* const of = served_.find(frame.id)) interrupt(*of, stop_t::by_caller);
  return frame.payload.empty();
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_credit(const frame_view& frame) {
  const auto message = rpc_credit_message::decode(frame.payload);
  if (!message) return false;
  if (worker* const of = served_.find(frame.id)) {
    of->credit += message->bytes;
    if (of->credit > 0 && of->waiting_for_credit) of->waiting_for_credit->resume_now({});
  }
  return true;
}

}  // namespace lockstep::detail
