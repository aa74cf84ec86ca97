// A state machine that appends each command to a text.
#pragma once

#include "lockstep/state/state_machine.hpp"

#include <array>
#include <functional>
#include <string>

namespace lockstep::test {

struct tape {
  std::string text;
  std::function<void()> on_apply;

  void apply(const raft::entry& next, byte_buffer&) {
    text += as_text(next.payload);
    if (on_apply) on_apply();
  }
  awaitable<void> snapshot(raft::snapshot_sink& to) {
    const std::string copy = text;
    co_await to.write(as_bytes(copy));
  }
  awaitable<void> restore(raft::snapshot_source& from) {
    text.clear();
    std::array<std::byte, 4096> piece;
    for (std::size_t count = 1; count != 0; text += as_text(bytes_view(piece).first(count)))
      count = co_await from.read(piece);
  }
};

}  // namespace lockstep::test
