// The calling side of an rpc peer: matches answers to calls, expires deadlines, and probes a silent peer.
#pragma once

#include "lockstep/rpc/detail/peer_state.hpp"

namespace lockstep::detail {

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_reply(const frame_view& frame) {
  call* const of = calls_.find(frame.id);
  if (!of) return calls_.knows(frame.id);
  if (of->stream) return false;
  of->result->append(frame.payload);
  end_call_now(*of, rpc_status());
  return true;
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_failure(const frame_view& frame) {
  const auto message = rpc_failure_message::decode(frame.payload);
  if (!message) return false;
  call* const of = calls_.find(frame.id);
  if (!of) return calls_.knows(frame.id);
  switch (message->cause) {
    case rpc_cause::handler:
      end_call_now(*of, rpc_status(errc::remote_failure, message->code, std::string(message->text)));
      break;
    case rpc_cause::unknown_method: end_call_now(*of, rpc_status(errc::unknown_method)); break;
    case rpc_cause::overloaded: end_call_now(*of, overloaded_there(message->code)); break;
    case rpc_cause::closing: end_call_now(*of, rpc_status(errc::closed)); break;
    case rpc_cause::interrupted: end_call_now(*of, unknown_outcome(errc::closed)); break;
  }
  return true;
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_item(const frame_view& frame) {
  call* const of = calls_.find(frame.id);
  if (!of) return calls_.knows(frame.id);
  stream_call* const stream = of->stream;
  if (!stream || stream->open_credit <= 0) return false;
  stream->open_credit -= static_cast<std::int64_t>(frame.payload.size() + rpc_item_overhead);
  store_le<std::uint32_t>(stream->arriving.extend(4), static_cast<std::uint32_t>(frame.payload.size()));
  stream->arriving.append(frame.payload);
  if (stream->waiter) stream->waiter->resume_now({});
  return true;
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::handle_end(const frame_view& frame) {
  call* const of = calls_.find(frame.id);
  if (!of) return calls_.knows(frame.id);
  if (!of->stream || !frame.payload.empty()) return false;
  end_call_now(*of, rpc_status());
  return true;
}

template <class Env, class Stream>
inline rpc_status peer_state<Env, Stream>::overloaded_there(std::uint32_t limit) {
  if (limit == 0) return rpc_status(errc::overloaded);  // too many bytes, or a peer of an earlier version
  return rpc_status(errc::overloaded, 0,
                    "queue full: the peer works on " + std::to_string(limit) + " requests of this connection");
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::start_liveness_checks() {
  if (options.silence_limit <= duration(0) || ended_) return;
  last_activity_ = channel.signs_of_life();
  silent_checks_ = 0;
  next_check_ = saturating_add(channel.environment().now(), options.silence_limit / checks_per_limit);
  alarm_.at(next_check_);
}

template <class Env, class Stream>
inline bool peer_state<Env, Stream>::check_liveness(time_point now) {
  next_check_ = never;
  const bool awaits_peer = calls_.size() != 0 || peer_closing_ || is_unanswered_;
  if (!awaits_peer && !backlog_.has_unsent()) return true;
  const std::uint64_t activity = channel.signs_of_life();
  if (std::exchange(last_activity_, activity) != activity) {
    silent_checks_ = 0;
    is_unanswered_ = false;
  } else if (++silent_checks_ >= checks_per_limit && (awaits_peer || backlog_.is_crowded())) {
    channel.abort(errc::idle_timeout);
    return false;
  } else if (awaits_peer) {
    send_probe();
  }
  next_check_ = saturating_add(now, options.silence_limit / checks_per_limit);
  return true;
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::send_probe() {
  call asked;  // erased at once: the answer only shows that the peer is alive
  asked.id = calls_.insert(asked);
  rpc_request_message message;
  message.method = rpc_probe_method;
  const auto prefix = message.encode_prefix();
  // A full queue needs no probe: the peer shows that it is alive by draining it.
  (void)channel.try_send(static_cast<std::uint8_t>(rpc_kind::request), asked.id, prefix);
  calls_.erase(asked.id);
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::end_call(call& of, rpc_status status) {
  of.status = std::move(status);
  of.ended = true;
  forget(of);
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::end_call_now(call& of, rpc_status status) {
  end_call(of, std::move(status));
  if (of.waiter) of.waiter->resume_now({});
}

template <class Env, class Stream>
inline void peer_state<Env, Stream>::end_call_later(call& of, rpc_status status, parked::batch& woken) {
  end_call(of, std::move(status));
  if (of.waiter) woken.add(of.waiter, {});
}

template <class Env, class Stream>
inline time_point peer_state<Env, Stream>::sweep(time_point now) {
  time_point earliest = never;
  parked::batch woken;
  calls_.for_each([&](call& each) {
    if (each.stream && each.stream->patience > duration(0) && now >= each.deadline) {
      each.deadline = std::min(each.stream->own_deadline, saturating_add(channel.flowed_at(), each.stream->patience));
    }
    if (extends_timeouts()) each.deadline = std::max(each.deadline, idle_at());
    if (now < each.deadline) {
      earliest = std::min(earliest, each.deadline);
      return;
    }
    send_control({rpc_kind::cancel, {}, each.id, 0});
    is_unanswered_ = true;
    end_call_later(each, unknown_outcome(errc::timed_out), woken);
  });
  if (!woken.empty()) parked::post(executor, std::move(woken));
  if (now >= next_check_ && !check_liveness(now)) return never;
  if (now >= halve_guesses_at_) {
    halve_guesses_at_ = never;
    backlog_.halve_guesses();
    give_turns_soon();
  }
  if (now >= next_progress_) report_progress(now);
  earliest = std::min({earliest, next_check_, halve_guesses_at_, next_progress_});
  if (now >= drain_until_) extend_drain(now);
  if (now < drain_until_) return std::min(earliest, drain_until_);
  drain_until_ = never;
  drain_expired_ = true;
  work_ended.notify_all();
  return earliest;
}

// Earlier releases send no receipts, but the stream shows that they take their answers.
template <class Env, class Stream>
inline void peer_state<Env, Stream>::extend_drain(time_point now) {
  const std::uint64_t activity = channel.signs_of_life();
  if (std::exchange(drain_activity_, activity) == activity) return;
  drain_until_ = saturating_add(backlog_.has_unsent() ? now : channel.flowed_at(), options.drain_timeout);
}

}  // namespace lockstep::detail
