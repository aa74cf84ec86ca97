// client_link: a connection to one member after another, for a sequencer's client or subscription.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/sequencer/client_options.hpp"
#include "lockstep/sequencer/detail/client_calls.hpp"

#include <algorithm>
#include <memory>

namespace lockstep::sequencer::detail {

template <environment Env>
class client_link {
 public:
  /// @throws invalid_argument: there are no members.
  client_link(Env& env, const client_options& options)
      : env_(env), troubles_(std::make_shared<troubles>()), members_(env, for_rpc(options)) {
    troubles_->listener = options.on_event;
  }
  client_link(const client_link&) = delete;
  ~client_link() { mute(); }

  /// Cancellation: throws operation_aborted.
  awaitable<std::shared_ptr<basic_rpc_peer<Env>>> connect() {
    if (env_.now() < pauses_until_) co_await sleep_for(env_, pauses_until_ - env_.now());
    std::shared_ptr<basic_rpc_peer<Env>> peer = co_await members_.connection(time_point::max());
    if (!peer) throw system_error(asio::error::operation_aborted);
    where_ = members_.where();
    co_return peer;
  }
  /// The member that connect() has returned does not serve this client now.
  void leave(const std::string& why) {
    pauses_until_ = env_.now() + std::chrono::milliseconds(100);
    troubles_->report(where_, where_.to_string() + ": " + why);
    if (members_.where() == where_) members_.go_on();
  }
  void on_success() { troubles_->reported.clear(); }
  /// No event follows.
  void mute() { troubles_->listener = nullptr; }

 private:
  // Shared, because the connection may end after this object.
  struct troubles {
    std::function<void(const member_event&)> listener;
    std::map<std::string, std::string> reported;  // by address

    void report(const address& peer, const std::string& text) {
      if (std::exchange(reported[peer.to_string()], text) == text) return;
      lockstep::detail::report_event(listener, member_event::about::peer, true, text);
    }
  };

  [[nodiscard]] rpc_client_options for_rpc(const client_options& options) const {
    rpc_client_options made({}, client_calls::purpose, options.cluster);
    for (const auto& [id, where] : options.members) made.where.push_back(where);
    // So that clients spread over the members.
    if (!made.where.empty()) std::swap(made.where.front(), made.where[env_.random() % made.where.size()]);
    made.on_change = [known = troubles_, before = link_state::waiting](const link_report& now) mutable {
      const bool has_tried = std::exchange(before, now.state) == link_state::connecting;
      if (has_tried && now.state == link_state::waiting && now.error) known->report(now.where, now.text);
    };
    return made;
  }

  Env& env_;
  const std::shared_ptr<troubles> troubles_;
  basic_rpc_client<Env> members_;
  address where_;
  time_point pauses_until_{};
};

}  // namespace lockstep::sequencer::detail
