// The serving side of an rpc peer: admits requests, runs their handlers on reusable workers, and sends the answers.
#pragma once

#include "lockstep/async/detail/spawn.hpp"
#include "lockstep/rpc/detail/peer_state.hpp"

namespace lockstep::detail {

// --- waiting for room

template <class Env, class Stream>
struct peer_state<Env, Stream>::unsent_mark {
  unsent_mark(peer_state& in, std::size_t count) : of(in), bytes(count) {
    of.backlog_.add_unsent(bytes);
    if (bytes >= answer_guess::large_bytes && of.next_check_ == never) of.start_liveness_checks();
  }
  unsent_mark(const unsent_mark&) = delete;
  ~unsent_mark() {
    of.backlog_.remove_unsent(bytes);
    of.give_turns_soon();
  }
  peer_state& of;
  const std::size_t bytes;
};

template <class Env, class Stream>
struct peer_state<Env, Stream>::queued_turn : backlog::turn {
  queued_turn(peer_state& in, backlog::turn asked) : backlog::turn(asked), of(in) { of.backlog_.enter(*this); }
  queued_turn(const queued_turn&) = delete;
  ~queued_turn() { of.backlog_.leave(*this); }
  peer_state& of;
};

template <class Env, class Stream>
inline awaitable<void> peer_state<Env, Stream>::wait_for_turn(backlog::method_load* starts,
                                                              std::size_t argument_bytes) {
  queued_turn mine(*this, {starts, argument_bytes});
  give_turns_soon();
  parked waiter;
  co_await waiter.wait(executor, mine.waiter);
  if (waiter.result()) throw system_error(waiter.result(), "wait for room");
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::give_turns_soon() {
  if (!backlog_.has_waiters() || ended_ || std::exchange(gives_turns_, true)) return;
  asio::post(executor, [self = this->shared_from_this()] { self->give_turns(); });
}

// Each handler runs inline, so that its answer counts before the next one goes on.
template <class Env, class Stream>
inline void peer_state<Env, Stream>::give_turns() {
  constexpr int most_at_once = 16;  // a stream may queue again at once
  for (int i = 0; i < most_at_once && backlog_.next(); ++i) backlog_.next()->resume_now({});
  gives_turns_ = false;
  if (backlog_.next()) give_turns_soon();
  if (!backlog_.has_waiters() || !backlog_.has_room() || halve_guesses_at_ != never || ended_) return;
  halve_guesses_at_ = saturating_add(channel.environment().now(), backlog::guess_half_life);
  alarm_.at(halve_guesses_at_);
}

template <class Env, class Stream>
inline awaitable<void> peer_state<Env, Stream>::wait_for_credit(worker& me) {
  while (me.lacks_credit()) {
    parked waiter;
    co_await waiter.wait(executor, me.waiting_for_credit);
    if (waiter.result()) throw system_error(waiter.result(), "write item");
  }
}

template <class Env, class Stream>
inline awaitable<void> peer_state<Env, Stream>::write_items(worker& me, bytes_view rest, std::size_t item_bytes) {
  // An item without credit does not count as unsent, or a stream that is not read would hold up the calls.
  if (me.lacks_credit()) co_await wait_for_credit(me);
  // Busy streams must leave the calls a turn. But an item that has just been given room must count at once.
  if (!std::exchange(me.has_turn, false) && backlog_.has_waiters()) co_await wait_for_turn(nullptr, 0);
  const unsent_mark unsent(*this, rest.size());
  for (;;) {
    const bytes_view item = rest.first(std::min(rest.size(), item_bytes));
    const auto cost = static_cast<std::int64_t>(item.size() + rpc_item_overhead);
    const std::span<const bytes_view> parts(&item, 1);
    bool begun = false;
    me.credit -= cost;
    try {
      (void)co_await channel.send_until(never, static_cast<std::uint8_t>(rpc_kind::item), me.id, parts,
                                        frame_flag::none, &begun);
    } catch (...) {
      if (!begun) me.credit += cost;  // the reader returns credit only for items that arrive
      throw;
    }
    rest = rest.subspan(item.size());
    if (rest.empty()) break;
    if (me.lacks_credit()) co_await wait_for_credit(me);
  }
}

// --- serving

/// @return true: the answer is discarded, and the request counts as not started.
template <class Env, class Stream>
inline bool peer_state<Env, Stream>::postpone_answer(worker& me) {
  const bool may_repeat = me.reply.allows_repeat() && me.stopped == stop_t::no && !ended_;
  if (!may_repeat || !backlog_.is_overfull(me.reply.body().size())) return false;
  me.load->learn(me.reply.body().size());
  --me.load->running;
  me.has_started = false;
  me.reply = rpc_reply();
  return true;
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::report_progress(time_point now) {
  const time_point since = std::exchange(next_progress_, never) - progress_interval;
  if (ended_ || idle_.size() == workers_.size()) return;
  if (service.progressed_at() >= since) channel.send_receipt();
  next_progress_ = now + progress_interval;
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::end_handler(worker& me) {
  backlog::method_load* const load = std::exchange(me.load, nullptr);
  if (!load) return;
  if (me.has_started) --load->running;
  if (me.has_started && me.stopped == stop_t::no) load->learn(me.reply.body().size());
  backlog_.remove_arguments(me.arguments.size());
  if (me.arguments.capacity() > max_kept_bytes) me.arguments = byte_buffer();
  give_turns_soon();
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::interrupt(worker& of, stop_t why) {
  if (!of.handler || of.stopped != stop_t::no) return;
  of.stopped = why;
  served_.erase(of.id);
  emit_cancellation(of.stop);
}

template <class Env, class Stream>
inline awaitable<void> peer_state<Env, Stream>::serve(worker& me) {
  for (;;) {
    try {
      if (!backlog_.is_free_for({me.load, me.arguments.size()})) co_await wait_for_turn(me.load, me.arguments.size());
      me.has_started = me.has_turn = true;
      ++me.load->running;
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
    if (postpone_answer(me)) continue;
    end_handler(me);
    if (!me.has_started) {
      if (me.stopped != stop_t::by_caller) send_control({rpc_kind::failure, rpc_cause::closing, me.id, 0});
      co_return;
    }
    if (me.stopped != stop_t::no) {
      if (me.stopped == stop_t::by_server) send_control({rpc_kind::failure, rpc_cause::interrupted, me.id, 0});
      co_return;
    }
    if (backlog_.must_shed(me.reply.body().size())) {
      send_control({rpc_kind::failure, rpc_cause::interrupted, me.id, 0});
    } else if (!try_answer(me)) {
      co_await answer(me);
    }
    served_.erase(me.id);  // until now, a cancel withdraws the answer
    if (me.stopped != stop_t::no || ended_) co_return;
    me.handler = nullptr;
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
    const unsent_mark unsent(*this, me.reply.body().size());
    co_await channel.send(static_cast<std::uint8_t>(encoded.kind), me.id, encoded.parts);
    has_late_answer_ = closing_;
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
  backlog::method_load& load = backlog_.load_of(*handler);
  if (!backlog_.accepts(load, message->arguments.size())) return refuse(rpc_cause::overloaded);
  start(frame.id, *message, *handler, load);
  return true;
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::start(std::uint64_t id, const rpc_request_message& message,
                                           const rpc_service::entry& handler, backlog::method_load& load) {
  const bool fresh = idle_.empty();
  const auto place = fresh ? workers_.emplace(workers_.end(), *this) : workers_.end();
  worker& chosen = fresh ? *place : *idle_.back();
  if (!fresh) idle_.pop_back();
  chosen.id = id;
  chosen.handler = &handler;
  chosen.arguments.clear();
  chosen.arguments.append(message.arguments);
  backlog_.add_arguments(message.arguments.size());
  chosen.load = &load;
  chosen.has_started = false;
  chosen.reply.reset();
  chosen.credit = message.credit;
  chosen.request.method = message.method;
  chosen.request.arguments = chosen.arguments.view();
  chosen.request.peer = &channel.peer();
  chosen.request.deadline = message.time_left_ms == 0 ? time_point::max()
                                                      : saturating_add(channel.environment().now(),
                                                                       std::chrono::milliseconds(message.time_left_ms));
  served_.insert(id, chosen);
  if (service.progressed_at && next_progress_ == never) {
    next_progress_ = channel.environment().now() + progress_interval;
    alarm_.at(next_progress_);
  }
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
