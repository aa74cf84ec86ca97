// The bodies of sim::network, sim::stream and sim::acceptor. See sim/network.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/network.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL void network::add(machine& joined) {
  joined.index = static_cast<std::uint32_t>(machines_.size());
  machines_.push_back(&joined);
  for (auto& row : paths_) row.resize(machines_.size());
  paths_.emplace_back(machines_.size());
}

LOCKSTEP_SIM_DECL void network::isolate(const machine& target) {
  isolations_.push_back({&target, machines_.size()});
  for (const machine* const other : machines_) {
    if (other == &target) continue;
    block(target, *other);
    block(*other, target);
  }
}

LOCKSTEP_SIM_DECL void network::rejoin(const machine& target) {
  const auto found = std::find_if(isolations_.begin(), isolations_.end(),
                                  [&](const isolation& each) { return each.target == &target; });
  if (found == isolations_.end()) return;
  const std::size_t count = found->machines;
  isolations_.erase(found);
  for (const machine* const other : std::span(machines_).first(count)) {
    if (other == &target) continue;
    unblock(target, *other);
    unblock(*other, target);
  }
}

LOCKSTEP_SIM_DECL std::int64_t network::arrival(const machine& sender, const machine& receiver) {
  const path_state& on = path(sender, receiver);
  duration takes = &sender == &receiver ? options.latency / 10 : options.latency;
  takes += duration(static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(options.jitter.count()) + 1)));
  return (in_.elapsed() + takes + on.extra).count();
}

LOCKSTEP_SIM_DECL std::uint64_t network::rate(const machine& sender, const machine& receiver) const {
  const std::uint64_t limited = path(sender, receiver).bytes_per_second;
  return limited != 0 ? limited : options.bytes_per_second;
}

LOCKSTEP_SIM_DECL std::size_t network::part_of(std::size_t most) {
  if (most < 2 || options.partial <= 0 || !random_.chance(options.partial)) return most;
  const std::uint64_t bound = random_.chance(0.25) ? std::min<std::size_t>(most, 4) : most;
  return static_cast<std::size_t>(1 + random_.below(bound));
}

LOCKSTEP_SIM_DECL network::damage network::drawn_damage(const machine& sender, const machine& receiver,
                                                        std::uint64_t count) {
  damage drawn;
  const double how_often = path(sender, receiver).corrupted;
  if (how_often <= 0 || !damage_.chance(how_often)) return drawn;
  ++bytes_corrupted_;
  // Half of the time, hit the first 8 bytes: they often hold a length, which programs tend to trust.
  drawn.offset = damage_.below(damage_.chance(0.5) ? std::min<std::uint64_t>(count, 8) : count);
  drawn.flipped = std::byte{1} << damage_.below(8);
  return drawn;
}

LOCKSTEP_SIM_DECL void network::unblock(const machine& sender, const machine& receiver) {
  assert(path(sender, receiver).blocked > 0);
  if (--path(sender, receiver).blocked != 0) return;
  const std::vector<std::shared_ptr<detail::connection>> all = connections_;
  for (const auto& each : all) each->heal(sender, receiver);
}

LOCKSTEP_SIM_DECL std::size_t network::reset(const machine& a, const machine& b) {
  const std::vector<std::shared_ptr<detail::connection>> all = connections_;
  std::size_t found = 0;
  for (const auto& each : all) {
    if (!each->between(a, b)) continue;
    each->reset();
    ++found;
  }
  return found;
}

LOCKSTEP_SIM_DECL machine* network::resolve(const machine& sender, const std::string& host) {
  const bool itself = host == "localhost" || host == "127.0.0.1" || host == "::1" || host == "0.0.0.0" || host == "::";
  for (machine* const each : machines_) {
    if (itself ? each == &sender : host == each->name || host == each->ip()) return each;
  }
  return nullptr;
}

LOCKSTEP_SIM_DECL detail::listener* network::listening(const machine& host, const address& endpoint) {
  for (detail::listener* const each : listeners_) {
    if (each->at == &host && each->where.port == endpoint.port && each->where.path == endpoint.path) return each;
  }
  return nullptr;
}

LOCKSTEP_SIM_DECL void network::listen(detail::listener& added, error_code& ec) {
  ec.clear();
  if (!added.where.is_unix() && resolve(*added.at, added.where.host) != added.at) {
    ec = error_code(EADDRNOTAVAIL, asio::error::get_system_category());
    return;
  }
  if (!added.where.is_unix() && added.where.port == 0) added.where.port = free_port(*added.at);
  if (listening(*added.at, added.where)) {
    ec = asio::error::address_in_use;
    return;
  }
  listeners_.push_back(&added);
}

LOCKSTEP_SIM_DECL std::uint16_t network::free_port(const machine& host) {
  for (;;) {
    if (++next_port_ == 0) next_port_ = 40000;
    if (!listening(host, address("0.0.0.0", next_port_))) return next_port_;
  }
}

LOCKSTEP_SIM_DECL bool network::descriptors_left(const process& owner, std::size_t count) const {
  if (owner.descriptor_limit == SIZE_MAX) return true;
  std::size_t open = owner.open_files();
  for (const detail::listener* const each : listeners_) open += each->owner == &owner ? 1 : 0;
  for (const auto& each : connections_) {
    for (const unsigned side : {0u, 1u}) open += each->at(side).owner == &owner ? 1 : 0;
  }
  return open + count <= owner.descriptor_limit;
}

LOCKSTEP_SIM_DECL void network::ended(const detail::connection* gone) {
  std::erase_if(connections_, [gone](const auto& each) { return each.get() == gone; });
}

LOCKSTEP_SIM_DECL void network::abandon(const process& ended) {
  std::vector<std::unique_ptr<detail::parked_io>> doomed;
  const std::vector<std::shared_ptr<detail::connection>> all = connections_;
  for (const auto& each : all) {
    for (const unsigned side : {0u, 1u}) {
      if (each->at(side).owner == &ended) each->abandon(side, doomed);
    }
  }
  std::erase_if(listeners_, [&ended](const detail::listener* each) { return each->owner == &ended; });
}

LOCKSTEP_SIM_DECL void network::lose_power(const machine& gone) {
  for (const auto& each : connections_) each->lose_power(gone);
}

LOCKSTEP_SIM_DECL std::size_t stream::write_now(std::span<const bytes_view> gather, error_code& ec) {
  ec.clear();
  std::size_t total = 0;
  for (const bytes_view piece : gather) {
    const std::size_t taken = on_->write(side_, piece, ec);
    total += taken;
    if (taken != piece.size()) break;
  }
  if (total != 0) ec.clear();
  return total;
}

LOCKSTEP_SIM_DECL void stream::close() {
  if (on_) on_->close(side_);
}

LOCKSTEP_SIM_DECL acceptor::acceptor(network& net, process& owner, machine& host, const address& endpoint,
                                     error_code& ec)
    : on_(&net), listener_(std::make_shared<detail::listener>(owner, host, endpoint)) {
  net.listen(*listener_, ec);
  if (ec) listener_ = nullptr;
}

LOCKSTEP_SIM_DECL awaitable<stream> acceptor::accept() {
  const std::shared_ptr<detail::listener> kept = listener_;  // the acceptor may be destroyed meanwhile
  detail::listener& on = *kept;
  const network& net = *on_;
  while (on.backlog.empty()) {
    if (!on.open) throw system_error(asio::error::operation_aborted);
    const error_code ec = co_await on.arrived.wait();
    if (ec) throw system_error(ec);
  }
  if (!net.descriptors_left(*on.owner, 1)) throw system_error(asio::error::no_descriptors);
  const std::shared_ptr<detail::connection> taken = std::move(on.backlog.front());
  on.backlog.pop_front();
  taken->accepted_by(*on.owner);
  co_return stream(taken, 1, on.owner->get_executor());
}

LOCKSTEP_SIM_DECL void acceptor::close() {
  if (!listener_ || !std::exchange(listener_->open, false)) return;
  on_->unlisten(*listener_);
  for (const auto& each : std::exchange(listener_->backlog, {})) each->refuse();
  if (!listener_->owner->dead()) listener_->arrived.notify_all(asio::error::operation_aborted);
}

LOCKSTEP_SIM_DECL network::network(world& owner)
    : in_(owner), random_(owner.random("network")), damage_(owner.random("corruption")) {}

LOCKSTEP_SIM_DECL void network::unlisten(detail::listener& gone) { std::erase(listeners_, &gone); }

LOCKSTEP_SIM_DECL void network::opened(std::shared_ptr<detail::connection> added) {
  connections_.push_back(std::move(added));
}

LOCKSTEP_SIM_DECL stream& stream::operator=(stream&& other) noexcept {
  close();
  on_ = std::move(other.on_);
  side_ = other.side_;
  executor_ = other.executor_;
  return *this;
}

LOCKSTEP_SIM_DECL acceptor& acceptor::operator=(acceptor&& other) noexcept {
  close();
  on_ = other.on_;
  listener_ = std::move(other.listener_);
  return *this;
}

}  // namespace lockstep::sim
