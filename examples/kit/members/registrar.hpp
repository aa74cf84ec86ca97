// registrar: serves the method of exchange.hpp on a Raft node, and tracks whether that node is a member.
#pragma once

#include "kit/members/exchange.hpp"

#include <lockstep/raft/node.hpp>
#include <lockstep/rpc/service.hpp>
#include <lockstep/service/operator_rule.hpp>

#include <spdlog/logger.h>

#include <functional>
#include <memory>

namespace lockstep::members {

/// The base of every raft::node, whatever its state machine.
using any_node = raft::basic_node_base<real::env>;

/// Thread safety: none.
class registrar {
 public:
  /// @param env, node  outlive it.
  registrar(real::env& env, any_node& node, service_name name, std::shared_ptr<spdlog::logger> log);
  registrar(const registrar&) = delete;

  /// Called when run() begins, and whenever the configuration or why_outside() has changed.
  std::function<void()> on_change = [] {};
  /// If set, the leader calls it before a promotion, for state that is not in the log. It may wait until `deadline`.
  /// @return the objection, or an empty string.
  std::function<awaitable<std::string>(node_id learner, time_point deadline)> why_not_promote;

  /// Call it before the server runs. Close the server before destroying this.
  void serve_on(rpc_service& service, replicated::operator_rule operators);
  /// Runs until the node is closed, or this is cancelled. Call it once.
  awaitable<void> run();

  [[nodiscard]] bool is_removed() const;
  /// Why this node is not a member: it waits to be added, or was removed. Empty for a member.
  [[nodiscard]] std::string why_outside() const;

 private:
  awaitable<answer> carry_out(request asked, const peer_info& caller);
  awaitable<answer> forward(request asked);
  awaitable<answer> change(request asked);
  awaitable<std::string> examine(const replicated::change& wanted);

  void report_changes();

  [[nodiscard]] answer answer_with(verdict is, std::string text = {}) const;
  [[nodiscard]] const replicated::configuration& config() const { return node_.core().members(); }
  [[nodiscard]] node_id id() const { return node_.core().id(); }

  real::env& env_;
  any_node& node_;
  const service_name name_;
  const std::shared_ptr<spdlog::logger> log_;
  replicated::operator_rule operators_;
  index_t removed_at_ = 0;  // a leader has reported that this configuration excludes this node; 0: none
  std::optional<replicated::configuration> reported_;
  bool was_removed_ = false;
};

}  // namespace lockstep::members
