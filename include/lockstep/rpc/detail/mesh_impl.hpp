// The member functions of basic_mesh. rpc/mesh.hpp has the contract.
#pragma once

#include "lockstep/flow/detail/stall.hpp"
#include "lockstep/frame/detail/connect.hpp"
#include "lockstep/rpc/mesh.hpp"

namespace lockstep {

template <environment Env>
basic_mesh<Env>::basic_mesh(Env& env, mesh_options options)
    : env_(env),
      options_(std::move(options)),
      dialling_(env.get_executor()),
      session_ended_(env.get_executor()),
      gate_(env.get_executor()) {
  assert(options_.id != 0 && !options_.purpose.empty() && options_.purpose.size() <= max_purpose_bytes);
  if (options_.life == 0) options_.life = options_.channel.features;
  while (options_.life == 0) options_.life = env.random();
  if (options_.channel.keepalive == duration(0)) options_.channel.keepalive = options_.silence_limit / 4;
}

template <environment Env>
basic_mesh<Env>& basic_mesh<Env>::on(std::uint8_t kind, handler callback) {
  assert(kind != frame_kind::keepalive && !handlers_.contains(kind));
  handlers_[kind] = std::move(callback);
  return *this;
}

template <environment Env>
basic_mesh<Env>& basic_mesh<Env>::on_event(listener callback) {
  listeners_.push_back(std::move(callback));
  return *this;
}

// --- outgoing connections

template <environment Env>
void basic_mesh<Env>::set_members(const std::map<node_id, address>& members) {
  if (gate_.is_closed()) return;
  for (route& each : routes_) {
    const auto found = members.find(each.member);
    if (found == members.end() || found->second != each.where) each.member = 0;
  }
  drop_unused_routes();
  for (const auto& [id, where] : members) {
    if (id == options_.id || find(id)) continue;
    route* const to = route_to(where);
    to->member = id;
    if (!to->over) {
      begin(*to);
    } else if (to->over->peer().node == id) {
      notify(mesh_event::what::connected, *to, {}, "Connected to " + name_of(*to));
    } else {
      to->over->abort();
    }
  }
}

template <environment Env>
auto basic_mesh<Env>::find(node_id member) const noexcept -> const route* {
  const auto found =
      std::find_if(routes_.begin(), routes_.end(), [member](const route& each) { return each.member == member; });
  return found != routes_.end() && member != 0 ? &*found : nullptr;
}

template <environment Env>
void basic_mesh<Env>::drop_unused_routes() {
  std::erase_if(routes_, [this](const route& each) {
    return each.member == 0 && !each.running && !each.is_own && !find(each.reached);
  });
}

template <environment Env>
auto basic_mesh<Env>::route_to(const address& where) -> route* {
  const auto found =
      std::find_if(routes_.begin(), routes_.end(), [&where](const route& each) { return each.where == where; });
  if (found != routes_.end()) return &*found;
  route& made = routes_.emplace_back();
  made.where = where;
  return &made;
}

template <environment Env>
void basic_mesh<Env>::begin(route& to) {
  if (!std::exchange(to.running, true)) dialling_.spawn(keep_connected(to));
}

template <environment Env>
awaitable<void> basic_mesh<Env>::keep_connected(route& to) {
  backoff waits(options_.reconnect_least, options_.reconnect_most);
  typename Env::timer pause(env_);
  while (to.member != 0 || !to.waiting.empty()) {
    const time_point begun = env_.now();
    error_code error;
    std::string refused;
    try {
      co_await connect(to, refused);
    } catch (const system_error& thrown) {
      error = thrown.code();
    }
    const bool was_connected = std::exchange(to.over, nullptr) != nullptr;
    if (gate_.is_closed()) co_return;
    if (was_connected && env_.now() - begun >= options_.reconnect_most) waits.reset();
    if (was_connected) {
      lost(to, error);
    } else {
      failed(to, error, refused);
    }
    pause.expires_after(waits.next(env_.random()));
    to.pause = &pause;
    (void)co_await pause.wait();
    to.pause = nullptr;
  }
  to.running = false;
}

// Runs until the connection ends. The peer sends only keepalives on it.
template <environment Env>
awaitable<void> basic_mesh<Env>::connect(route& to, std::string& refused) {
  const time_point began = env_.now();
  auto stream = co_await detail::connect_patiently(env_, to.where, options_.connect_timeout, options_.channel);
  to.round_trip = std::min(to.round_trip, env_.now() - began);
  const duration for_stalls = detail::time_for_stalls(to.round_trip, options_.silence_limit);
  channel_options dialling = hello();
  dialling.purpose = options_.purpose;
  dialling.expected_node = to.member;
  if (dialling.idle_timeout == duration(0)) dialling.idle_timeout = options_.silence_limit + for_stalls;
  channel_type over(env_, std::move(stream), std::move(dialling));
  try {
    (void)co_await over.handshake();
  } catch (const system_error& error) {
    refused = error.what();
    // A list of addresses may name this node too.
    to.is_own = over.peer().features == options_.life && over.peer().node == options_.id;
    throw;
  }
  connected(to, over);
  while (!gate_.is_closed()) {
    try {
      (void)co_await over.receive();
    } catch (const system_error&) {
      if (!gate_.is_closed()) throw;
    }
  }
  co_await over.close();  // joins the close that close() started
}

template <environment Env>
void basic_mesh<Env>::connected(route& to, channel_type& over) {
  const node_id there = over.peer().node;
  if (to.member != 0 && to.member != there) throw system_error(errc::wrong_node);  // the members just changed
  to.over = &over;
  to.reached = there;
  to.trouble.clear();
  for (const waiting_frame& each : to.waiting) (void)over.try_send(each.kind, each.id, each.payload.view());
  to.waiting.clear();
  if (to.member == 0) return;
  notify(mesh_event::what::connected, to, {}, "Connected to " + name_of(to));
}

template <environment Env>
void basic_mesh<Env>::lost(route& to, error_code error) {
  if (to.member == 0) return;
  to.trouble = "Lost the connection to " + name_of(to) + ": " + error.message();
  notify(mesh_event::what::lost, to, error, to.trouble);
}

template <environment Env>
void basic_mesh<Env>::failed(route& to, error_code error, const std::string& refused) {
  if (to.member == 0) to.waiting.clear();
  if (to.is_own) return;
  std::string text = "Failed to connect to " + name_of(to) + ": " + (refused.empty() ? error.message() : refused);
  if (text == to.trouble) return;
  to.trouble = std::move(text);
  notify(mesh_event::what::unreachable, to, error, to.trouble);
}

template <environment Env>
std::string basic_mesh<Env>::name_of(const route& to) {
  return (to.member != 0 ? "node " + std::to_string(to.member) + " at " : "") + to.where.to_string();
}

template <environment Env>
void basic_mesh<Env>::notify(mesh_event::what is, const route& about, error_code error, std::string text) const {
  mesh_event event;
  event.is = is;
  event.node = about.member;
  event.where = about.where;
  event.error = error;
  event.text = std::move(text);
  for (const listener& each : listeners_) each(event);
  if (is != mesh_event::what::connected) return;
  for (const auto& each : renewals_) each(about.member);
}

// --- sending

template <environment Env>
bool basic_mesh<Env>::post(node_id receiver, std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
                           std::uint8_t flags) {
  const route* const over = find(receiver);
  return over && over->over && over->over->try_send(kind, id, parts, flags);
}

template <environment Env>
void basic_mesh<Env>::post(const address& receiver, std::uint8_t kind, std::uint64_t id, bytes_view payload) {
  if (gate_.is_closed()) return;
  // The limit drops only frames for new addresses, so a flood of those cannot block known ones.
  const bool is_new =
      std::none_of(routes_.begin(), routes_.end(), [&receiver](const route& each) { return each.where == receiver; });
  if (is_new && routes_.size() >= max_routes) drop_unused_routes();
  if (is_new && routes_.size() >= max_routes) return;
  route* const over = route_to(receiver);
  if (over->is_own) return;
  // For another address of a member, use the member's connection. It would drop that one if it accepted a second.
  const route* const known = find(over->reached);
  if (channel_type* const open = over->over ? over->over : known ? known->over : nullptr) {
    (void)open->try_send(kind, id, payload);
    return;
  }
  if (over->waiting.size() == max_waiting) over->waiting.erase(over->waiting.begin());
  waiting_frame& added = over->waiting.emplace_back();
  added.kind = kind;
  added.id = id;
  added.payload.append(payload);
  begin(*over);
}

template <environment Env>
awaitable<error_code> basic_mesh<Env>::send(node_id receiver, std::uint8_t kind, std::uint64_t id,
                                            std::span<const bytes_view> parts, std::uint8_t flags,
                                            time_point deadline) {
  const route* const over = find(receiver);
  if (!over || !over->over) co_return generic_error(std::errc::not_connected);
  error_code ended;
  try {
    const bool is_sent = co_await over->over->send_until(deadline, kind, id, parts, flags);
    if (!is_sent) ended = errc::timed_out;
  } catch (const system_error& error) {
    if (is_cancelled(error.code())) throw;
    ended = error.code();
  }
  co_return ended;
}

// --- incoming connections

template <environment Env>
awaitable<void> basic_mesh<Env>::serve(channel_type& accepted) {
  const node_id id = accepted.peer().node;
  if (id == 0) throw system_error(errc::wrong_node, "only nodes connect for this");
  if (gate_.is_closed()) throw system_error(errc::closed);
  const gate::holder inside(gate_);
  if (const route* const back = find(id); back && back->pause) back->pause->cancel();  // the node is up: dial it now
  const auto self = sessions_.insert(sessions_.end(), session{id, &accepted});
  std::exception_ptr ended;
  try {
    co_await wait_for_earlier(*self);
    accepted.track_flow();
    for (const auto& each : renewals_) each(id);
    co_await receive_from(id, accepted);
  } catch (...) {
    ended = std::current_exception();
  }
  sessions_.erase(self);
  session_ended_.notify_all();
  if (ended) std::rethrow_exception(ended);
}

// Aborts the node's earlier sessions and waits for them. A node has one connection at a time, so they are stale.
template <environment Env>
awaitable<void> basic_mesh<Env>::wait_for_earlier(const session& self) {
  for (;;) {
    const auto earlier = std::find_if(sessions_.begin(), sessions_.end(),
                                      [&self](const session& each) { return each.from == self.from; });
    if (&*earlier == &self) co_return;
    earlier->over->abort();
    if (const error_code ec = co_await session_ended_.wait()) throw system_error(ec);
  }
}

template <environment Env>
awaitable<void> basic_mesh<Env>::receive_from(node_id from, channel_type& over) {
  for (;;) {
    const std::span<const frame_view> frames = co_await over.receive_batch();
    for (const frame_view& each : frames) {
      const auto found = handlers_.find(each.kind);
      if (found == handlers_.end()) {
        throw system_error(errc::malformed, "node " + std::to_string(from) + " sent a frame of the unknown kind " +
                                                std::to_string(each.kind));
      }
      co_await found->second(from, each);
    }
  }
}

template <environment Env>
channel_options basic_mesh<Env>::hello() const {
  channel_options made = options_.channel;
  made.cluster = options_.cluster;
  made.node = options_.id;
  made.features = options_.life;
  made.admit = [this, also = options_.channel.admit](const peer_info& peer) {
    std::optional<refusal> refused = admit(peer);
    return refused || !also ? refused : also(peer);
  };
  return made;
}

// The process at a member's address is that member. Any other process with its id is refused.
template <environment Env>
std::optional<refusal> basic_mesh<Env>::admit(const peer_info& peer) const {
  if (peer.purpose != options_.purpose) return std::nullopt;
  const route* const known = find(peer.node);
  if (!known || !known->over || known->over->peer().features == peer.features) return std::nullopt;
  return refusal(errc::wrong_node, "another process is connected as node " + std::to_string(peer.node) + ", at " +
                                       known->where.to_string());
}

// --- status and closing

template <environment Env>
bool basic_mesh<Env>::connected(node_id receiver) const noexcept {
  const route* const known = find(receiver);
  return known && known->over;
}

template <environment Env>
mesh_link basic_mesh<Env>::link_to(node_id other) const noexcept {
  mesh_link found;
  if (const route* const known = find(other); known && known->over)
    found = {true, known->over->flowed_at(), {}, known->round_trip};
  for (const session& each : sessions_) {
    if (each.from == other) found.received_at = each.over->flowed_at();
  }
  return found;
}

template <environment Env>
bool basic_mesh<Env>::connected_process(node_id id, std::uint64_t incarnation) const noexcept {
  const auto is_it = [id, incarnation](const channel_type* over) {
    return over && over->peer().node == id && over->peer().features == incarnation;
  };
  return std::any_of(routes_.begin(), routes_.end(), [&](const route& each) { return is_it(each.over); }) ||
         std::any_of(sessions_.begin(), sessions_.end(), [&](const session& each) { return is_it(each.over); });
}

template <environment Env>
std::vector<mesh_peer> basic_mesh<Env>::status() const {
  std::vector<mesh_peer> made;
  for (const route& each : routes_) {
    if (each.member != 0) made.push_back({each.member, each.where, each.over != nullptr, each.trouble});
  }
  std::sort(made.begin(), made.end(), [](const mesh_peer& a, const mesh_peer& b) { return a.id < b.id; });
  return made;
}

template <environment Env>
awaitable<void> basic_mesh<Env>::close_parts() {
  gate_.close();
  // Close gracefully: other nodes may be waiting for the last posted frames.
  task_group closers(env_.get_executor());
  for (const route& each : routes_) {
    if (each.over) closers.spawn(close_channel(each.over->share()));
  }
  co_await closers.join();
  for (const session& each : sessions_) each.over->abort();
  co_await gate_.join();
  dialling_.cancel();
  co_await dialling_.join();
  routes_.clear();
}

template <environment Env>
basic_mesh<Env>::~basic_mesh() = default;

template <environment Env>
awaitable<void> basic_mesh<Env>::close_channel(channel_type closing) {
  co_await closing.close();
}

}  // namespace lockstep
