// multiplexer: one connection for each pair of machines, which the subchannels of several threads share.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/env/detail/no_listener.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/frame/detail/connect.hpp"
#include "lockstep/mux/lane.hpp"
#include "lockstep/rpc/backoff.hpp"

#include <map>
#include <memory>
#include <string>
#include <vector>

namespace lockstep::mux {

/// The connection to another machine, for monitoring. Plain data.
struct machine_status {
  node_id id = 0;
  address where;
  bool connected = false;
  std::string trouble;  ///< why the last connection, or the last attempt to connect, has failed
};

/// This machine's identity, and the timeouts of its shared connections.
struct multiplexer_options {
  multiplexer_options() {}

  /// This machine's identity, with `features` that distinguish this process, and the sizes.
  channel_options channel;
  duration silence_limit = std::chrono::seconds(2);  ///< a connection is dropped after this much silence
  duration connect_timeout = std::chrono::seconds(1);
  duration reconnect_least = std::chrono::milliseconds(20);
  duration reconnect_most = std::chrono::seconds(1);
};

/// Keeps one connection to each other machine, which the subchannels of several threads share.
///
/// @code
/// thread 1:  subchannels ── lane ──┐
/// thread 2:  subchannels ── lane ──┴── multiplexer ══ one channel for each other machine
/// @endcode
///
/// The machine with the lower id dials. Keepalives on the connection stand for all its subchannels: when it is lost,
/// they all fail. mux/format.hpp has the protocol, and raft/host.hpp is the user.
///
/// Thread safety: none; use it on the environment's executor only. The lanes may run on any threads.
template <environment Env>
class basic_multiplexer {
 public:
  using inbox = std::shared_ptr<detail::mailbox<wire_event>>;

  /// @param lanes  each lane's inbox(); at least one.
  basic_multiplexer(Env& env, multiplexer_options options, std::vector<inbox> lanes);
  basic_multiplexer(const basic_multiplexer&) = delete;
  ~basic_multiplexer() { has_output_->close(); }

  /// Keeps a connection to that machine from now on, or changes its address.
  void set_machine(node_id id, address endpoint);
  /// Stops dialling that machine, and drops its connection.
  void forget_machine(node_id id);

  /// The server's handshake options. They reject a second process that uses the id of a connected machine.
  [[nodiscard]] channel_options hello() const;
  /// Carries the subchannels of an accepted connection until it ends. Use it as a server's session.
  awaitable<void> serve(basic_channel<Env>& accepted);

  /// One entry for each machine that has an address here, in the order of their ids.
  [[nodiscard]] std::vector<machine_status> status() const;

  /// Aborts all connections, and waits until they have ended. Idempotent. Cancellation: not honoured.
  awaitable<void> close() { return closing_.run(close_parts()); }

 private:
  struct connection {
    connection(basic_channel<Env> over, std::shared_ptr<wire> shared)
        : channel(std::move(over)),
          queue(std::move(shared)),
          has_output(channel.get_executor()),
          became_active(channel.get_executor()) {}
    void note_activity() {
      if (!std::exchange(is_active, true)) became_active.notify_one();
    }

    basic_channel<Env> channel;
    const std::shared_ptr<wire> queue;
    wait_list has_output;

    link_window link;
    bool owes_mark = false;
    bool is_active = false;  // subchannels have sent or received since measure() last looked
    wait_list became_active;
    time_point received_at{};  // of the last segment
  };
  struct machine {
    std::optional<address> where;
    std::weak_ptr<connection> current;
    bool dialling = false;
    std::string trouble;
  };

  // Frames of this size keep the receiver's buffer small, and let it begin while the sender writes.
  static constexpr std::size_t frame_bytes = std::size_t{128} << 10;
  // A woken writer waits for this many turns of the loop, so that the other groups' segments join its write.
  static constexpr int gathering_turns = 3;

  awaitable<void> dial(node_id id);
  awaitable<void> run_connection(basic_channel<Env>& over);
  awaitable<void> probe(std::shared_ptr<wire> lost);
  awaitable<void> write(connection& to);
  void take_output(connection& of, byte_buffer& into);
  awaitable<void> read(connection& from);
  bool on_frame(connection& from, const frame_view& frame, std::vector<byte_buffer>& by_lane);
  awaitable<void> measure(connection& open);
  awaitable<void> watch(connection& open);
  void tell_lanes(wire_event::what is, const connection& about, error_code error = {});
  awaitable<void> close_parts();

  Env& env_;
  const multiplexer_options options_;
  const std::vector<inbox> lanes_;
  const std::shared_ptr<detail::mailbox<node_id>> has_output_;
  std::map<node_id, machine> machines_;  // never shrinks, so references stay valid
  task_group dialling_;
  gate connections_;
  close_once closing_{env_.get_executor()};
};

// --- connecting

template <environment Env>
basic_multiplexer<Env>::basic_multiplexer(Env& env, multiplexer_options options, std::vector<inbox> lanes)
    : env_(env),
      options_(std::move(options)),
      lanes_(std::move(lanes)),
      has_output_(std::make_shared<detail::mailbox<node_id>>(env.get_executor(),
                                                             [this](node_id to) {
                                                               const auto open = machines_[to].current.lock();
                                                               if (open) open->has_output.notify_one();
                                                             })),
      dialling_(env.get_executor()),
      connections_(env.get_executor()) {}

template <environment Env>
void basic_multiplexer<Env>::set_machine(node_id id, address endpoint) {
  if (id == options_.channel.node) return;
  machine& other = machines_[id];
  other.where = std::move(endpoint);
  if (options_.channel.node < id && !std::exchange(other.dialling, true)) dialling_.spawn(dial(id));
}

template <environment Env>
void basic_multiplexer<Env>::forget_machine(node_id id) {
  machine& other = machines_[id];
  other.where.reset();
  if (const auto open = other.current.lock()) open->channel.abort();
}

template <environment Env>
awaitable<void> basic_multiplexer<Env>::dial(node_id id) {
  machine& other = machines_[id];
  backoff delays(options_.reconnect_least, options_.reconnect_most);
  typename Env::timer pause(env_);
  while (other.where && !connections_.is_closed()) {
    const time_point begun = env_.now();
    try {
      auto stream =
          co_await lockstep::detail::connect_patiently(env_, *other.where, options_.connect_timeout, options_.channel);
      channel_options dialling = options_.channel;
      dialling.expected_node = id;
      basic_channel<Env> over(env_, std::move(stream), std::move(dialling));
      (void)co_await over.handshake();
      if (other.where) co_await run_connection(over);
    } catch (const system_error& error) {
      other.trouble = error.what();
    }
    if (connections_.is_closed()) break;
    if (env_.now() - begun >= options_.reconnect_most) delays.reset();
    pause.expires_after(delays.next(env_.random()));
    (void)co_await pause.wait();
  }
  other.dialling = false;
}

template <environment Env>
channel_options basic_multiplexer<Env>::hello() const {
  channel_options made = options_.channel;
  made.purpose.clear();
  made.admit = [this](const peer_info& peer) -> std::optional<refusal> {
    const auto known = machines_.find(peer.node);
    const auto open = known == machines_.end() ? nullptr : known->second.current.lock();
    if (open && peer.purpose == options_.channel.purpose && open->queue->peer.features != peer.features) {
      return refusal(errc::wrong_node, "another process is connected as node " + std::to_string(peer.node) +
                                           ": either two nodes use this id, or the node has just restarted");
    }
    return options_.channel.admit ? options_.channel.admit(peer) : std::nullopt;
  };
  return made;
}

template <environment Env>
awaitable<void> basic_multiplexer<Env>::serve(basic_channel<Env>& accepted) {
  if (accepted.peer().node == 0 || accepted.peer().node > options_.channel.node) {
    throw system_error(errc::wrong_node, "only a machine with a lower id may open this connection");
  }
  co_await run_connection(accepted);
}

// --- open connections

template <environment Env>
awaitable<void> basic_multiplexer<Env>::run_connection(basic_channel<Env>& over) {
  if (connections_.is_closed()) throw system_error(errc::closed);
  const gate::holder inside(connections_);
  machine& other = machines_[over.peer().node];
  if (const auto earlier = other.current.lock()) earlier->channel.abort();  // the peer dials one at a time
  const auto queue = std::make_shared<wire>(over.peer(), over.options().max_frame_bytes, has_output_);
  const auto here = std::make_shared<connection>(over.share(), queue);
  here->channel.track_flow();
  other.current = here;
  other.trouble.clear();
  tell_lanes(wire_event::what::connected, *here);
  system_error ended(errc::closed);
  try {
    task_group tasks(env_.get_executor());
    tasks.spawn(read(*here));
    tasks.spawn(write(*here));
    tasks.spawn(watch(*here));
    tasks.spawn(measure(*here));
    co_await tasks.join_passing_cancellation();
  } catch (const system_error& error) {
    ended = error;
  }
  queue->close();
  tell_lanes(wire_event::what::lost, *here, ended.code());
  if (other.current.lock() == here) other.trouble = ended.what();
  if (!connections_.is_closed() && ended.code() != errc::idle_timeout) dialling_.spawn(probe(queue));
  throw system_error(ended);
}

// A port that refuses connections shows that the process has ended, and so its groups need not wait for a timeout.
template <environment Env>
awaitable<void> basic_multiplexer<Env>::probe(std::shared_ptr<wire> lost) {
  const machine& other = machines_[lost->peer.node];
  typename Env::timer pause(env_);
  pause.expires_after(options_.reconnect_least);
  const error_code cancelled = co_await pause.wait();
  if (cancelled || !other.where || !other.current.expired()) co_return;
  try {
    (void)co_await env_.connect(*other.where, options_.connect_timeout);
  } catch (const system_error& error) {
    if (!other.where || !lockstep::detail::shows_no_listener(error.code(), *other.where) || !other.current.expired())
      co_return;
    for (const inbox& each : lanes_) each->push({wire_event::what::refused, lost, {}, asio::error::connection_refused});
  }
}

template <environment Env>
awaitable<void> basic_multiplexer<Env>::write(connection& to) {
  for (byte_buffer taken;;) {
    take_output(to, taken);
    if (taken.empty()) {
      const error_code cancelled = co_await to.has_output.wait();
      if (cancelled) throw system_error(cancelled);
      for (int turn = 0; turn < gathering_turns; ++turn) co_await asio::post(env_.get_executor(), use_awaitable);
    }
    for (bytes_view rest = taken.view(); !rest.empty();) {
      std::size_t bytes = 0;
      for (bytes_view ahead = rest; const std::optional<segment> next = take_segment(ahead);) {
        if (bytes != 0 && bytes + next->encoded.size() > std::min(frame_bytes, to.queue->max_segment_bytes)) break;
        bytes += next->encoded.size();
        if (next->header.op < operation::mark) to.note_activity();
      }
      co_await to.channel.send(segments_kind, paced_frame_id, rest.first(bytes));
      rest = rest.subspan(bytes);
    }
  }
}

template <environment Env>
void basic_multiplexer<Env>::take_output(connection& of, byte_buffer& into) {
  if (of.queue->take(into, of.link)) tell_lanes(wire_event::what::has_room, of);
  if (!of.queue->is_paced) return;
  if (!into.empty()) of.link.on_sent(into.size(), env_.now().time_since_epoch());
  if (std::exchange(of.owes_mark, false) || of.link.needs_mark()) {
    append_segment(into, {0, 0, operation::mark}, {});
    of.link.on_mark(env_.now().time_since_epoch());
  }
}

template <environment Env>
awaitable<void> basic_multiplexer<Env>::read(connection& from) {
  std::vector<byte_buffer> by_lane(lanes_.size());
  for (;;) {
    const std::span<const frame_view> frames = co_await from.channel.receive_batch();
    for (const frame_view& frame : frames) {
      if (!on_frame(from, frame, by_lane)) {
        throw system_error(errc::malformed, "from node " + std::to_string(from.queue->peer.node));
      }
    }
    for (std::size_t i = 0; i < lanes_.size(); ++i) {
      if (by_lane[i].empty()) continue;
      from.note_activity();
      lanes_[i]->push({wire_event::what::received, from.queue, std::move(by_lane[i]), {}, from.received_at});
    }
  }
}

// Returns false if the frame is malformed.
template <environment Env>
bool basic_multiplexer<Env>::on_frame(connection& from, const frame_view& frame, std::vector<byte_buffer>& by_lane) {
  if (frame.id == paced_frame_id && !from.queue->is_paced) from.queue->is_paced = true;
  bytes_view rest = frame.payload;
  if (!rest.empty()) from.received_at = env_.now();
  const instant now = from.received_at.time_since_epoch();
  while (const std::optional<segment> next = take_segment(rest)) {
    if (next->header.op == operation::mark) {
      from.queue->append_number({0, 0, operation::echo}, wrapped_us(now));
    } else if (next->header.op == operation::echo) {
      if (!from.link.awaits_echo()) return false;
      from.link.on_echo(load_le<std::uint32_t>(next->payload().data()), now);
      from.queue->round_trip_bytes = from.link.round_trip_bytes();
      from.has_output.notify_one();
    } else {
      by_lane[lane_of(next->header.key, lanes_.size())].append(next->encoded);
    }
  }
  return frame.kind == segments_kind && rest.empty();
}

// The window cannot prevent every long queue: TCP starts slowly, and a link may lose its rate. A late echo shows that
// the messages of all subchannels are late, in one direction or the other. An idle connection is not measured.
template <environment Env>
awaitable<void> basic_multiplexer<Env>::measure(connection& open) {
  const duration period = options_.silence_limit / 20, tolerance = 3 * period;
  typename Env::timer timer(env_);
  for (time_point held_up_until{}, active_until{};;) {
    const time_point now = env_.now();
    if (open.link.lateness(now.time_since_epoch()) > tolerance) held_up_until = now + tolerance;
    const bool is_held_up = now < held_up_until;
    const time_point flowed_at = std::max(open.received_at, open.channel.flowed_at());
    open.queue->held_up_at = is_held_up ? flowed_at.time_since_epoch().count() : 0;

    if (std::exchange(open.is_active, false)) active_until = now + tolerance;
    const bool is_active = now < active_until;
    if (is_active) {
      open.owes_mark = true;
      open.has_output.notify_one();
    }
    error_code cancelled;
    if (is_active || is_held_up || open.link.awaits_echo()) {
      timer.expires_after(period);
      cancelled = co_await timer.wait();
    } else {
      cancelled = co_await open.became_active.wait();
    }
    if (cancelled) throw system_error(cancelled);
  }
}

// Not the channel's idle_timeout, which a server would apply to its clients too. Counting checks instead of time keeps
// a pause of this process from looking like the peer's silence.
template <environment Env>
awaitable<void> basic_multiplexer<Env>::watch(connection& open) {
  constexpr int checks = 4;
  typename Env::timer timer(env_);
  for (int silent = 0; silent < checks;) {
    const std::uint64_t before = open.channel.signs_of_life();
    (void)open.channel.try_send(segments_kind, paced_frame_id, bytes_view());
    timer.expires_after(options_.silence_limit / checks);
    const error_code cancelled = co_await timer.wait();
    if (cancelled) throw system_error(cancelled);
    silent = open.channel.signs_of_life() == before ? silent + 1 : 0;
  }
  throw system_error(errc::idle_timeout, "peer at " + open.queue->peer.address);
}

template <environment Env>
void basic_multiplexer<Env>::tell_lanes(wire_event::what is, const connection& about, error_code error) {
  for (const inbox& each : lanes_) each->push({is, about.queue, {}, error});
}

// --- status and closing

template <environment Env>
std::vector<machine_status> basic_multiplexer<Env>::status() const {
  std::vector<machine_status> all;
  for (const auto& [id, other] : machines_) {
    if (other.where) all.push_back({id, *other.where, !other.current.expired(), other.trouble});
  }
  return all;
}

template <environment Env>
awaitable<void> basic_multiplexer<Env>::close_parts() {
  connections_.close();
  for (const auto& each : machines_) {
    if (const auto open = each.second.current.lock()) open->channel.abort();
  }
  dialling_.cancel();
  co_await dialling_.join();
  co_await connections_.join();
}

}  // namespace lockstep::mux
