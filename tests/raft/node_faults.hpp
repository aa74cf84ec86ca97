// Damages the files of a group's nodes, and restarts them.
#pragma once

#include "raft/node_group.hpp"

namespace lockstep::raft::test {

struct record_in_file {
  std::string path;
  std::size_t offset = 0;
};

inline record_in_file find_record(sim::node& on, index_t index) {
  for (const std::string& path : on.storage.files()) {
    if (!path.ends_with(".seg")) continue;
    const std::vector<std::byte> bytes = *on.storage.bytes(path);
    for (std::size_t at = log_format::segment_header_bytes; at + log_format::record_header_bytes <= bytes.size();
         at += log_format::record_alignment) {
      const auto header = log_codec::decode_header(bytes.data() + at);
      if (header && header->index == index) return {path, at};
    }
  }
  throw std::runtime_error("no record " + std::to_string(index));
}

// Flips a bit in each of `count` bytes, from byte `from` of that record on, up to the end of its segment.
inline void damage(sim::node& on, index_t index, std::size_t from = 50, std::size_t count = 1) {
  const record_in_file where = find_record(on, index);
  const std::size_t end =
      std::min(where.offset + from + count, log_codec::end_of_nonzero(*on.storage.bytes(where.path)));
  for (std::size_t at = where.offset + from; at < end; ++at) on.storage.flip_bit(where.path, at);
}

// Does what raft::heal() does, until `holds`.
inline bool restarting_until(group& of, const std::function<bool()>& holds, duration limit = 30s) {
  for (const duration end = of.world.elapsed() + limit; of.world.elapsed() < end; of.world.run_for(10ms)) {
    if (holds()) return true;
    for (std::size_t i = 0; i < of.size; ++i) {
      if (!of.world.nodes()[i]->running()) of.start(i);
    }
  }
  return false;
}

inline bool recovers(group& of) {
  const std::size_t wanted = of.acknowledged.size() + 10;
  return restarting_until(of, [&] {
    return std::ranges::all_of(of.nodes, [](auto* each) { return each && each->status().refill == 0; }) &&
           std::ranges::all_of(of.machines, [&](auto& each) { return each->applied.size() >= wanted; });
  });
}

inline void crash_all(group& of) {
  for (const auto& each : of.world.nodes()) each->crash();
}

inline node_options with_segments_of(std::uint64_t bytes) {
  node_options options;
  options.log.segment_bytes = bytes;
  options.max_batch_bytes = 1000;
  options.scrub_pause = 1s;
  return options;
}

}  // namespace lockstep::raft::test
