// lane: one thread's access to the connections of a multiplexer. It opens and accepts the subchannels of its keys.
#pragma once

#include "lockstep/mux/subchannel.hpp"

#include <functional>
#include <map>
#include <memory>
#include <set>

namespace lockstep::mux {

/// One thread's access to the connections of a multiplexer. It opens and accepts the subchannels of its keys.
///
/// Thread safety: none; use it on its executor only.
class lane {
 public:
  /// Takes a subchannel that another machine has opened. Destroying it refuses it. Must not throw.
  using acceptor = std::function<void(std::uint32_t key, std::unique_ptr<any_channel> opened)>;

  /// @param id  this machine's.
  lane(const asio::any_io_executor& executor, node_id id, acceptor accept)
      : id_(id),
        accept_(std::move(accept)),
        inbox_(std::make_shared<detail::mailbox<wire_event>>(executor, [this](wire_event& next) { on_event(next); })),
        connected_(executor) {}
  lane(const lane&) = delete;
  ~lane() { inbox_->close(); }

  /// For the multiplexer's constructor.
  [[nodiscard]] const std::shared_ptr<detail::mailbox<wire_event>>& inbox() const noexcept { return inbox_; }

  /// Waits until `machine` is connected, and opens a subchannel without waiting for an answer.
  /// @param key  must belong to this lane: see lane_of().
  /// @throws system_error: connection_refused, once for each key, when the machine's process has ended.
  /// Cancellation: throws operation_aborted.
  awaitable<std::unique_ptr<any_channel>> open(node_id machine, std::uint32_t key) {
    while (!ports_.contains(machine)) {
      if (const auto gone = refused_.find(machine); gone != refused_.end() && gone->second.insert(key).second) {
        throw system_error(asio::error::connection_refused, "node " + std::to_string(machine));
      }
      const error_code cancelled = co_await connected_.wait();
      if (cancelled) throw system_error(cancelled);
    }
    const std::shared_ptr<port>& to = ports_.at(machine);
    std::uint32_t stream = 0;
    do {
      stream = ++opened_ * 2 + (id_ < machine ? 1 : 0);
    } while (to->open.contains({key, stream}));
    auto made = std::make_unique<subchannel>(to, key, stream);
    made->send_control(operation::open);
    co_return std::unique_ptr<any_channel>(std::move(made));
  }

 private:
  void on_event(const wire_event& event) {
    const node_id machine = event.on->peer.node;
    if (event.is == wire_event::what::connected) {
      drop(machine, asio::error::connection_reset);
      ports_[machine] = std::make_shared<port>(event.on, connected_.get_executor());
      refused_.erase(machine);
      return connected_.notify_all();
    }
    if (event.is == wire_event::what::refused) {
      refused_.try_emplace(machine);
      return connected_.notify_all();
    }
    const auto found = ports_.find(machine);
    if (found == ports_.end() || found->second->over != event.on) return;  // that connection was replaced
    if (event.is == wire_event::what::lost) return drop(machine, event.error);
    if (event.is == wire_event::what::has_room) return found->second->senders->changed.notify_all();
    bytes_view rest = event.segments.view();
    while (const std::optional<segment> next = take_segment(rest)) on_segment(found->second, *next, event.at);
  }

  // Segments for an unknown subchannel were in flight when this side closed it.
  void on_segment(const std::shared_ptr<port>& from, const segment& in, time_point at) {
    const segment_header& header = in.header;
    if (const auto known = from->open.find({header.key, header.stream}); known != from->open.end()) {
      known->second->on_segment(in, at);
    } else if (header.op == operation::open) {
      accept_(header.key, std::make_unique<subchannel>(from, header.key, header.stream));
    }
  }

  void drop(node_id machine, error_code why) {
    const auto gone = ports_.extract(machine);
    while (gone && !gone.mapped()->open.empty()) gone.mapped()->open.begin()->second->end(why);
  }

  const node_id id_;
  const acceptor accept_;
  const std::shared_ptr<detail::mailbox<wire_event>> inbox_;
  std::map<node_id, std::shared_ptr<port>> ports_;
  std::map<node_id, std::set<std::uint32_t>> refused_;  // by machine: the keys that open() has told
  std::uint32_t opened_ = 0;
  wait_list connected_;
};

/// Returns the number of the lane that serves `key`. Two machines may have different numbers of lanes.
inline std::size_t lane_of(std::uint32_t key, std::size_t lanes) noexcept { return key % lanes; }

}  // namespace lockstep::mux
