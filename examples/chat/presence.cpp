#include "chat/presence.hpp"

#include <algorithm>
#include <system_error>
#include <utility>

namespace lockstep::chat {

presence::presence(real::env& env, mesh& nodes, std::function<void()> on_change)
    : nodes_(nodes), on_change_(std::move(on_change)), update_due_(env.get_executor()), pause_(env) {
  nodes.on(presence_kind, [this](node_id from, const frame_view& frame) -> awaitable<void> {
    field_reader clients(frame.payload);
    std::set<std::uint64_t> there;
    while (clients.good() && clients.left() != 0) there.insert(there.end(), clients.number<std::uint64_t>());
    if (!clients.good()) throw std::system_error(errc::malformed, "the clients of node " + std::to_string(from));
    elsewhere_[from] = std::move(there);
    changed(false);
    co_return;
  });
  nodes.on_event([this](const mesh_event& what) {
    if (what.node == 0) return;
    if (what.is == mesh_event::what::connected)
      tell(what.node);
    else
      elsewhere_.erase(what.node);
    changed(false);
  });
}

void presence::changed(bool here) {
  has_changed_ = true;
  has_changed_here_ = has_changed_here_ || here;
  update_due_.notify_all();
}

awaitable<void> presence::run() {
  for (;;) {
    if (!has_changed_) {
      if (const std::error_code ec = co_await update_due_.wait()) co_return;
      continue;
    }
    has_changed_ = false;
    if (std::exchange(has_changed_here_, false)) {
      for (const mesh_peer& each : nodes_.status()) tell(each.id);
    }
    on_change_();
    pause_.expires_after(std::chrono::milliseconds(200));
    if (const std::error_code ec = co_await pause_.wait()) co_return;
  }
}

void presence::tell(node_id to) {
  byte_buffer clients;
  std::uint64_t last = 0;
  for (const std::uint64_t each : here_) {
    if (std::exchange(last, each) != each) field_writer(clients).number(each);
  }
  // A disconnected node gets the list when it reconnects.
  (void)nodes_.post(to, presence_kind, 0, clients.view());
}

std::vector<client_status> presence::clients(std::size_t most) const {
  std::vector<client_status> found;
  const auto add = [&found, most](const auto& clients, node_id at) {
    std::size_t added = 0;
    for (auto each = clients.begin(); each != clients.end() && added != most; each = clients.upper_bound(*each)) {
      found.push_back({*each, at});
      ++added;
    }
  };
  add(here_, nodes_.id());
  for (const mesh_peer& each : nodes_.status()) {  // the mesh reports no event for a removed member
    if (const auto there = elsewhere_.find(each.id); there != elsewhere_.end()) add(there->second, each.id);
  }
  const auto by_id = [](const client_status& a, const client_status& b) {
    return std::pair(a.id, a.at) < std::pair(b.id, b.at);
  };
  std::sort(found.begin(), found.end(), by_id);
  if (found.size() > most) found.resize(most);
  return found;
}

}  // namespace lockstep::chat
