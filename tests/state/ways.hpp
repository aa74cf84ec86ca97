// The three ways of replication behind the same few calls, and a machine that remembers its entries.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/sequencer/state_member.hpp"
#include "lockstep/shipping/member.hpp"

#include <gmock/gmock.h>

namespace lockstep::all_ways {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct seen_entry {
  std::uint64_t session = 0;
  std::uint64_t time_ns = 0;
  bool operator==(const seen_entry&) const = default;
};

struct recorder {
  std::vector<seen_entry> all;

  void apply(const raft::entry& next, byte_buffer& result) {
    all.push_back({next.session, next.time_ns});
    write_value(result, all.back());
  }
  awaitable<void> snapshot(raft::snapshot_sink& to) const { return raft::write_snapshot(to, all); }
  awaitable<void> restore(raft::snapshot_source& from) {
    all = co_await raft::read_snapshot<std::vector<seen_entry>>(from);
  }
};

struct settings {
  std::string cluster = "book";
  node_id id = 1;
  std::map<node_id, address> members;
  std::string directory = "/data";
  std::size_t max_payload_bytes = log_options().max_payload_bytes;
  compaction_options snapshots;
};

struct by_raft {
  template <class Env>
  using member = raft::basic_member<Env, recorder>;
  static constexpr const char* name = "Raft";

  static raft::node_options options(const settings& given) {
    raft::node_options made;
    made.cluster = given.cluster;
    made.core.id = given.id;
    for (const auto& [id, where] : given.members) made.members[id] = where.to_string();
    made.directory = given.directory;
    made.log.max_payload_bytes = given.max_payload_bytes;
    made.snapshot_after_bytes = given.snapshots.snapshot_after_bytes;
    return made;
  }
};

struct by_sequencer {
  template <class Env>
  using member = sequencer::basic_state_member<Env>;
  static constexpr const char* name = "the sequencer";
  static constexpr const char* snapshot = "/data/order/snapshot";
  static constexpr std::size_t head_bytes = 24;

  static sequencer::state_options options(const settings& given) {
    sequencer::state_options made(given.cluster, given.id, given.members);
    made.directory = given.directory;
    made.ordering.log.max_payload_bytes = given.max_payload_bytes;
    made.snapshots = given.snapshots;
    return made;
  }
};

struct by_shipping {
  template <class Env>
  using member = shipping::basic_member<Env>;
  static constexpr const char* name = "a leader with followers";
  static constexpr const char* snapshot = "/data/snapshot";
  static constexpr std::size_t head_bytes = 8;

  static shipping::member_options options(const settings& given) {
    shipping::member_options made(given.cluster, given.id, given.members);
    made.directory = given.directory;
    made.min_followers = given.members.size() / 2;
    made.log.max_payload_bytes = given.max_payload_bytes;
    made.snapshots = given.snapshots;
    return made;
  }
};

using three_ways = testing::Types<by_raft, by_sequencer, by_shipping>;

}  // namespace lockstep::all_ways
