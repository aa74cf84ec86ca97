// A state machine that runs unchanged under a leader with followers, the sequencer and Raft.
#pragma once
#include <lockstep/raft/service.hpp>
using namespace lockstep;

struct guest_book {
  std::set<std::string> names;

  void apply(const replicated::entry& next, byte_buffer& result) {  // a command is a name; the result counts the guests
    names.emplace(as_text(next.payload));
    write_value(result, std::uint64_t{names.size()});
  }
  awaitable<void> snapshot(replicated::snapshot_sink& to) const {
    return replicated::write_snapshot(to, names);  // of a copy
  }
  awaitable<void> restore(replicated::snapshot_source& from) {
    names = co_await replicated::read_snapshot<std::set<std::string>>(from);
  }
};
