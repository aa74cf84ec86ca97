// narrator: logs election and membership events in the words of the demo guide.
#pragma once

#include "chat/log_lines.hpp"

#include <lockstep/election/node.hpp>
#include <lockstep/membership/core.hpp>
#include <lockstep/rpc/mesh.hpp>

#include <functional>
#include <memory>
#include <set>
#include <string>

namespace lockstep::chat {

/// Thread safety: none.
class narrator {
 public:
  narrator(asio::any_io_executor on, loggers log) : executor_(std::move(on)), log_(std::move(log)) {}

  void tell(const election::event& what, const std::string& why);
  void suspect(node_id leader, const election::suspicion& why);
  void received(const election::message& of);
  void sent(const election::message& of);
  void sent(const membership::message& of);
  void hear_of_connection(const mesh_event& what);

 private:
  asio::any_io_executor executor_;
  const loggers log_;
  std::shared_ptr<std::size_t> heartbeats_ = std::make_shared<std::size_t>(0);  // in this turn of the loop
  epoch_t coordinator_of_ = 0;  // the last epoch whose coordinator was logged
  epoch_t campaign_epoch_ = 0;  // the last epoch whose campaign was logged
  bool joins_ = false;
  std::set<std::string> acknowledged_;  // since they were last connected
};

}  // namespace lockstep::chat
