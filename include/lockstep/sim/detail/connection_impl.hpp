// The bodies of connection: handshake, transmission, timeouts and resets. See sim/network.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/network.hpp"

namespace lockstep::sim::detail {

LOCKSTEP_SIM_DECL connection::connection(network& net, machine& client, process& owner, machine& server,
                                         address server_at, const std::shared_ptr<listener>& asked)
    : net_(net), listener_(asked), begun_(net.in().elapsed()) {
  ends_[0].at = &client;
  ends_[0].owner = &owner;
  ends_[0].local = address(client.ip(), net.free_port(client));
  ends_[1].at = &server;
  ends_[1].local = std::move(server_at);
}

LOCKSTEP_SIM_DECL void connection::answered() {
  handshake_ = handshake::client_open;
  acknowledge(net_.arrival(*ends_[0].at, *ends_[1].at));
}

LOCKSTEP_SIM_DECL void connection::refuse() {
  if (ends_[1].at->powered) send_reset(1);
  forget();
}

LOCKSTEP_SIM_DECL bool connection::between(const machine& a, const machine& b) const noexcept {
  return (ends_[0].at == &a && ends_[1].at == &b) || (ends_[0].at == &b && ends_[1].at == &a);
}

LOCKSTEP_SIM_DECL std::size_t connection::write(unsigned side, bytes_view from, error_code& ec) {
  direction& out = directions_[side];
  if (!check(side, ec)) return 0;
  if (out.ended) return ec = asio::error::broken_pipe, 0;
  ec.clear();
  if (from.empty()) return 0;
  const auto unacknowledged = static_cast<std::size_t>(out.written - out.acknowledged);
  const std::size_t room = net_.options.buffer_bytes - std::min(net_.options.buffer_bytes, unacknowledged);
  if (room == 0) {
    out.full = true;
    return ec = asio::error::would_block, 0;
  }
  const std::size_t taken = net_.part_of(std::min(room, from.size()));
  out.put(from.first(taken));
  transmit(side);
  return taken;
}

LOCKSTEP_SIM_DECL std::size_t connection::read(unsigned side, mutable_bytes into, error_code& ec) {
  direction& in = directions_[1 - side];
  ec.clear();
  if (!ends_[side].open) return ec = asio::error::bad_descriptor, 0;
  if (into.empty()) return 0;
  if (in.delivered != in.read) {
    const std::size_t taken =
        net_.part_of(static_cast<std::size_t>(std::min<std::uint64_t>(into.size(), in.delivered - in.read)));
    in.take(into.first(taken));
    update_window(1 - side);
    return taken;
  }
  if (in.end_delivered) {
    ec = asio::error::eof;
  } else if (ends_[side].broken) {
    ec = ends_[side].broken;
  } else {
    ec = asio::error::would_block;
  }
  return 0;
}

LOCKSTEP_SIM_DECL void connection::end_sending(unsigned side, error_code& ec) {
  if (!check(side, ec)) return;
  directions_[side].ended = true;
  transmit(side);
}

LOCKSTEP_SIM_DECL void connection::close(unsigned side) {
  end& closing = ends_[side];
  if (!closing.open) return;
  const auto keeps = shared_from_this();
  closing.open = false;
  const bool silent = !closing.at->powered;
  const bool unread = directions_[1 - side].delivered != directions_[1 - side].read;
  complete(closing.reading, asio::error::operation_aborted);
  complete(closing.writing, asio::error::operation_aborted);
  closing.owner = nullptr;
  redirect_to_machine(1 - side);
  if (handshake_ == handshake::syn_received) {
    ends_[1].open = false;  // the client's machine answers the SYN-ACK with a reset
  } else if (silent || closing.broken) {
    drop_unsent(side);
  } else if (unread) {
    send_reset(side);
  } else {
    directions_[side].ended = true;
    transmit(side);
  }
  if (!ends_[1 - side].open) net_.ended(this);
}

LOCKSTEP_SIM_DECL void connection::lose_power(const machine& gone) {
  for (const unsigned side : {0u, 1u}) {
    if (ends_[side].at == &gone) drop_unsent(side);
  }
}

LOCKSTEP_SIM_DECL void connection::abandon(unsigned side, std::vector<std::unique_ptr<parked_io>>& doomed) {
  for (pending_io* const each : {&ends_[side].reading, &ends_[side].writing}) {
    if (each->handler) doomed.push_back(std::move(each->handler));
  }
  close(side);
}

LOCKSTEP_SIM_DECL void connection::reset() {
  for (const unsigned side : {0u, 1u}) {
    drop_in_flight(side);
    if (ends_[side].open) break_end(side, asio::error::connection_reset);
  }
}

LOCKSTEP_SIM_DECL void connection::heal(const machine& from, const machine& to) {
  for (const unsigned side : {0u, 1u}) {
    direction& out = directions_[side];
    if (ends_[1 - side].at == &from && ends_[side].at == &to) {
      out.awaits_ack = false;
      update_window(side);
    }
    if (ends_[side].at != &from || ends_[1 - side].at != &to || !out.stuck) continue;
    out.stuck = false;
    resend_delay_ = duration(
        static_cast<std::int64_t>(net_.random().below(static_cast<std::uint64_t>(net_.options.resend.count()) + 1)));
    transmit(side);
    resend_delay_ = duration(0);
  }
}

LOCKSTEP_SIM_DECL void connection::park(unsigned side, io_kind kind, std::unique_ptr<parked_io> handler,
                                        std::byte* data, std::size_t size) {
  pending_io& into = kind == io_kind::read ? ends_[side].reading : ends_[side].writing;
  assert(!into.handler);
  into = pending_io{std::move(handler), data, size, ++serials_};
}

LOCKSTEP_SIM_DECL void connection::cancel(unsigned side, io_kind kind, std::uint64_t serial) {
  pending_io& which = kind == io_kind::read ? ends_[side].reading : ends_[side].writing;
  if (which.handler && which.serial == serial) which.complete(asio::error::operation_aborted, 0);
}

LOCKSTEP_SIM_DECL void connection::acknowledge(std::int64_t arrives) {
  directions_[0].last_arrival = std::max(directions_[0].last_arrival, arrives);
  net_.in().schedule(arrives, nullptr, event_kind::delivery, [self = shared_from_this()] { self->acknowledged(); });
}

LOCKSTEP_SIM_DECL void connection::acknowledged() {
  const machine& server = *ends_[1].at;
  if (server.hears() && !net_.blocked(*ends_[0].at, server) && establish()) return;
  // The server repeats its SYN-ACK for a while, unless the client has dropped the connection.
  const duration now = net_.in().elapsed();
  if (directions_[0].no_retransmit || now - begun_ >= net_.options.give_up) return forget();
  acknowledge((now + net_.options.resend).count());
}

LOCKSTEP_SIM_DECL void connection::forget() {
  handshake_ = handshake::finished;
  ends_[1].open = false;
  drop_unsent(1);
  if (!ends_[0].open) net_.ended(this);
}

LOCKSTEP_SIM_DECL bool connection::establish() {
  if (handshake_ == handshake::finished) return true;
  const std::shared_ptr<listener> to = listener_.lock();
  if (!to || !to->open || ends_[1].broken) return refuse(), true;
  if (to->backlog.size() >= net_.options.backlog) return false;
  handshake_ = handshake::finished;
  to->backlog.push_back(shared_from_this());
  to->arrived.notify_one();
  return true;
}

LOCKSTEP_SIM_DECL bool connection::check(unsigned side, error_code& ec) {
  ec.clear();
  if (!ends_[side].open) ec = asio::error::bad_descriptor;
  if (!ec) ec = ends_[side].broken;
  return !ec;
}

LOCKSTEP_SIM_DECL void connection::transmit(unsigned side) {
  direction& out = directions_[side];
  if (out.transmitted == out.written && out.ended == out.end_transmitted) return;
  const std::int64_t now = net_.in().elapsed().count();
  if (const process* const writer = ends_[side].owner; writer && writer == net_.in().current()) {
    if (out.computed_at <= now) out.before_computing = out.offered;
    out.computed_at = writer->computes_until;
  }
  out.offered = out.written;
  if (out.stuck || out.pacing) return;
  const machine& from = *ends_[side].at;
  const machine& to = *ends_[1 - side].at;
  if (from.stopped || net_.blocked(from, to)) return hold_up(side);
  const std::uint64_t rate = net_.rate(from, to);
  const bool computes = out.computed_at > now;
  std::uint64_t up_to = computes ? std::min(out.before_computing, out.written) : out.written;
  if (computes && up_to <= out.transmitted) {
    out.busy_until = std::max(rate == 0 ? now : out.busy_until, out.computed_at);
    return transmit_later(side);
  }
  if (rate != 0 && out.busy_until > now) return transmit_later(side);
  out.busy_until = now;
  if (rate != 0) {
    up_to = std::min(up_to, out.transmitted + std::max<std::uint64_t>(packet_bytes, rate / 50));
    out.busy_until += static_cast<std::int64_t>((up_to - out.transmitted) * 1'000'000'000u / rate);
  }
  net_.path(from, to).bytes_sent += up_to - out.transmitted;
  out.transmitted = up_to;
  out.end_transmitted = out.ended && up_to == out.written && !computes;
  const std::int64_t arrives = net_.arrival(from, to) + out.busy_until - now + resend_delay_.count();
  out.last_arrival = std::max(out.last_arrival + 1, arrives);
  schedule_arrival(side, ends_[1 - side].owner);
  if (up_to != out.written || out.ended != out.end_transmitted) transmit_later(side);
}

LOCKSTEP_SIM_DECL void connection::transmit_later(unsigned side) {
  direction& out = directions_[side];
  out.pacing = true;
  net_.in().schedule(out.busy_until, nullptr, event_kind::delivery, [self = shared_from_this(), side] {
    self->directions_[side].pacing = false;
    self->transmit(side);
  });
}

LOCKSTEP_SIM_DECL void connection::schedule_arrival(unsigned side, process* receiver) {
  const direction& out = directions_[side];
  net_.in().schedule(
      out.last_arrival, receiver, event_kind::delivery,
      [self = shared_from_this(), side, up_to = out.transmitted, ends = out.end_transmitted, attempt = out.attempt,
       sent = net_.in().elapsed().count()] { self->arrive(side, up_to, ends, attempt, sent); });
}

LOCKSTEP_SIM_DECL void connection::redirect_to_machine(unsigned side) {
  direction& out = directions_[side];
  if (out.transmitted == out.delivered && out.end_transmitted == out.end_delivered) return;
  ++out.attempt;
  schedule_arrival(side, nullptr);
}

LOCKSTEP_SIM_DECL void connection::drop_unsent(unsigned side) {
  direction& out = directions_[side];
  out.written = out.transmitted;
  out.ended = out.end_transmitted;
  out.no_retransmit = true;
}

LOCKSTEP_SIM_DECL void connection::arrive(unsigned side, std::uint64_t up_to, bool ends, std::uint64_t attempt,
                                          std::int64_t sent) {
  direction& out = directions_[side];
  if (attempt != out.attempt) return;
  assert(up_to >= out.delivered);
  connection::end& to = ends_[1 - side];
  if (!to.at->hears() || net_.blocked(*ends_[side].at, *to.at)) return hold_up(side);
  if (side == 0 && !establish()) return hold_up(side);
  out.held = false;
  if (!to.open || to.broken) return send_reset(1 - side);
  net_.in().traced(up_to);
  if (up_to != out.delivered) {
    const network::damage done = net_.drawn_damage(*ends_[side].at, *to.at, up_to - out.delivered);
    if (done.flipped != std::byte{0}) out.alter(out.delivered + done.offset, done.flipped);
  }
  if (net_.in().keep_timeline && up_to != out.delivered) {
    timeline_entry entry;
    entry.at = duration(sent);
    entry.node = ends_[side].at->name;
    entry.kind = "message";
    entry.text = std::to_string(up_to - out.delivered) + " bytes";
    entry.to = to.at->name;
    entry.until = net_.in().elapsed();
    net_.in().note(std::move(entry));
  }
  out.delivered = up_to;
  out.end_delivered = out.end_delivered || ends;
  if (net_.blocked(*to.at, *ends_[side].at) && !out.awaits_ack) {
    out.awaits_ack = true;
    give_up_later(side);
  }
  wake_reader(1 - side);
}

LOCKSTEP_SIM_DECL void connection::hold_up(unsigned side) {
  drop_in_flight(side);
  direction& out = directions_[side];
  if (out.no_retransmit) drop_unsent(side);
  if (out.stuck || out.no_retransmit) return;
  out.stuck = true;
  if (!std::exchange(out.held, true)) give_up_later(side);
  // Poll, because a machine that is down or paused comes back without notifying the network.
  retry_later(side, out.attempt);
}

LOCKSTEP_SIM_DECL void connection::give_up_later(unsigned side) {
  world& in = net_.in();
  in.schedule((in.elapsed() + net_.options.give_up).count(), nullptr, event_kind::world,
              [self = shared_from_this(), side, wait = ++directions_[side].waits] {
                const direction& waiting = self->directions_[side];
                if (waiting.waits != wait || !(waiting.held || waiting.awaits_ack)) return;
                self->break_end(side, asio::error::timed_out);
              });
}

LOCKSTEP_SIM_DECL void connection::retry_later(unsigned side, std::uint64_t attempt) {
  world& in = net_.in();
  in.schedule((in.elapsed() + net_.options.resend).count(), nullptr, event_kind::world,
              [self = shared_from_this(), side, attempt] {
                direction& waiting = self->directions_[side];
                if (!waiting.stuck || waiting.attempt != attempt || self->ends_[side].broken) return;
                const machine& from = *self->ends_[side].at;
                const machine& to = *self->ends_[1 - side].at;
                if (from.stopped || !to.hears() || self->net_.blocked(from, to)) {
                  return self->retry_later(side, attempt);
                }
                waiting.stuck = false;
                self->transmit(side);
              });
}

LOCKSTEP_SIM_DECL void connection::drop_in_flight(unsigned side) {
  direction& out = directions_[side];
  out.transmitted = out.delivered;
  out.end_transmitted = out.end_delivered;
  ++out.attempt;
}

LOCKSTEP_SIM_DECL void connection::update_window(unsigned side) {
  direction& out = directions_[side];
  const machine& reader = *ends_[1 - side].at;
  const end& writer = ends_[side];
  if (net_.blocked(reader, *writer.at)) return;
  out.acknowledged = out.read;
  if (!out.full || !writer.open) return;
  out.full = false;
  net_.in().schedule(net_.arrival(reader, *writer.at), writer.owner, event_kind::delivery,
                     [self = shared_from_this(), side] { self->wake_writer(side); });
}

LOCKSTEP_SIM_DECL void connection::send_reset(unsigned side) {
  drop_unsent(side);
  end& peer = ends_[1 - side];
  if (!peer.open || peer.broken) return;
  if (net_.blocked(*ends_[side].at, *peer.at)) return lose_reset(side);
  direction& out = directions_[side];
  out.last_arrival = std::max(out.last_arrival + 1, net_.arrival(*ends_[side].at, *peer.at));
  if (out.transmitted != out.delivered && net_.random().chance(net_.options.lost_by_resets)) drop_in_flight(side);
  net_.in().schedule(out.last_arrival, peer.owner, event_kind::delivery,
                     [self = shared_from_this(), side] { self->reset_by(side); });
}

LOCKSTEP_SIM_DECL void connection::reset_by(unsigned side) {
  end& peer = ends_[1 - side];
  if (!peer.open) return;
  if (!peer.at->hears() || net_.blocked(*ends_[side].at, *peer.at)) return lose_reset(side);
  const bool ended_before = directions_[side].end_delivered;
  break_end(1 - side, ended_before ? asio::error::broken_pipe : asio::error::connection_reset);
}

LOCKSTEP_SIM_DECL void connection::lose_reset(unsigned side) {
  const direction& other = directions_[1 - side];
  if (other.transmitted != other.delivered || other.end_transmitted != other.end_delivered) hold_up(1 - side);
}

LOCKSTEP_SIM_DECL void connection::break_end(unsigned side, error_code why) {
  const auto keeps = shared_from_this();
  end& broken = ends_[side];
  if (broken.broken) return;
  broken.broken = why;
  // Some systems drop received but unread bytes.
  direction& in = directions_[1 - side];
  if (in.read != in.delivered && net_.random().chance(0.5)) {
    in.read = in.delivered;
    in.end_delivered = false;
  }
  drop_unsent(side);
  wake_reader(side);
  wake_writer(side);
}

LOCKSTEP_SIM_DECL void connection::wake_reader(unsigned side) {
  pending_io& reading = ends_[side].reading;
  if (!reading.handler) return;
  error_code ec;
  const std::size_t got = read(side, {reading.data, reading.size}, ec);
  if (ec != asio::error::would_block) reading.complete(ec, got);
}

LOCKSTEP_SIM_DECL void connection::wake_writer(unsigned side) {
  pending_io& writing = ends_[side].writing;
  if (!writing.handler) return;
  error_code ec;
  const std::size_t took = write(side, {writing.data, writing.size}, ec);
  if (ec != asio::error::would_block) writing.complete(ec, took);
}

LOCKSTEP_SIM_DECL void connection::complete(pending_io& which, error_code ec) {
  if (which.handler) which.complete(ec, 0);
}

LOCKSTEP_SIM_DECL void pending_io::complete(error_code ec, std::size_t bytes) {
  std::exchange(handler, nullptr)->complete(ec, bytes);
}

LOCKSTEP_SIM_DECL listener::listener(process& of, machine& on, address listened)
    : owner(&of), at(&on), where(std::move(listened)), arrived(of.get_executor()) {}

LOCKSTEP_SIM_DECL void connection::direction::put(bytes_view from) {
  if (size() + from.size() > ring.size()) grow(size() + from.size());
  copy(from, written);
  written += from.size();
}

LOCKSTEP_SIM_DECL void connection::direction::take(mutable_bytes into) {
  const std::size_t at = static_cast<std::size_t>(read & (ring.size() - 1));
  const std::size_t first = std::min(into.size(), ring.size() - at);
  std::memcpy(into.data(), ring.data() + at, first);
  if (first != into.size()) std::memcpy(into.data() + first, ring.data(), into.size() - first);
  read += into.size();
}

LOCKSTEP_SIM_DECL void connection::direction::copy(bytes_view from, std::uint64_t to) {
  const std::size_t at = static_cast<std::size_t>(to & (ring.size() - 1));
  const std::size_t first = std::min(from.size(), ring.size() - at);
  std::memcpy(ring.data() + at, from.data(), first);
  if (first != from.size()) std::memcpy(ring.data(), from.data() + first, from.size() - first);
}

LOCKSTEP_SIM_DECL void connection::direction::grow(std::size_t needed) {
  std::size_t room = std::max<std::size_t>(ring.size(), 1024);
  while (room < needed) room *= 2;
  std::vector<std::byte> old(size());
  const std::uint64_t begin = read;
  if (!old.empty()) take(old);
  read = begin;
  ring.resize(room);
  if (!old.empty()) copy(old, begin);
}

}  // namespace lockstep::sim::detail
