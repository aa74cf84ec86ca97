// Log lines in the demo guide's format:
//
//   2024-10-21 12:34:58 - node.2 - INFO - Became LEADER for term 2
#pragma once

#include <lockstep/base/ids.hpp>

#include <spdlog/spdlog.h>

#include <memory>

namespace lockstep::chat {

/// Sets this format for all present and future loggers. Call it after examples::init_logging().
void use_chat_log_format();

/// One logger for each part of a node. Thread safety: as component_logger().
struct loggers {
  explicit loggers(node_id of);

  std::shared_ptr<spdlog::logger> failure;
  std::shared_ptr<spdlog::logger> election;
  std::shared_ptr<spdlog::logger> node;
  std::shared_ptr<spdlog::logger> membership;
  std::shared_ptr<spdlog::logger> ordering;
  std::shared_ptr<spdlog::logger> storage;
};

}  // namespace lockstep::chat
