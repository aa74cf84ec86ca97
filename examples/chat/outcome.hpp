// The outcome of sending a message. Plain data.
#pragma once

#include <lockstep/base/ids.hpp>

#include <cstdint>
#include <string>

namespace lockstep::chat {

struct outcome {
  enum class fate : std::uint8_t {
    ordered,
    not_ordered,  ///< final: it was still unsent when the client gave up
    unknown,      ///< the nodes forgot this client before it got its answer
    refused,      ///< not ordered: the nodes reject this text
    truncated,    ///< it was ordered and then removed (only without quorum acks)
  };
  fate is = fate::ordered;
  index_t number = 0;  ///< ordered, truncated: its place; 0 when no node remembers it
  std::string why{};   ///< refused: the node's reason
};

}  // namespace lockstep::chat
