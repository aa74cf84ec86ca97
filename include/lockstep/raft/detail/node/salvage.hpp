// Finds out what a damaged Raft node has lost.
//
// A node stops when its log or a snapshot is corrupt or missing. Its next incarnation starts with an empty log in
// another folder (raft/refill_file.hpp), and the damaged folder stays for the operator. The node does not vote until
// the group has sent it every record that it may have acknowledged.
//
// The scan of the files finds the members, and how much is missing at least. If node/repair.hpp cannot make the files
// whole, they do not prove which records those are, and a leader's messages decide: see core::is_refilled().
#pragma once

#include "lockstep/base/paths.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/raft/codec.hpp"
#include "lockstep/raft/core.hpp"

#include <algorithm>
#include <exception>
#include <optional>
#include <vector>

namespace lockstep::raft::detail {

/// Returns the error if `failure` reports corrupt or unreadable data. Its code is corrupt.
inline std::optional<system_error> as_damage(const std::exception_ptr& failure) {
  try {
    std::rethrow_exception(failure);
  } catch (const unreadable_file& error) {
    return system_error(errc::corrupt, error.what());
  } catch (const system_error& error) {
    return error.code() == errc::corrupt ? std::optional(error) : std::nullopt;
  } catch (...) {
    return std::nullopt;
  }
}

/// No other node need have the records of such a voter.
inline bool is_only_voter(node_id self, const configuration& members) {
  bool is_alone = members.voters.contains(self);
  members.voters.for_each([&](node_id id) { is_alone = is_alone && id == self; });
  return is_alone;
}

/// The facts that are still known about a damaged node.
struct salvaged_state {
  index_t last = 0;                      ///< the last record that it is known to have had
  std::optional<configuration> members;  ///< its newest configuration
  index_t members_index = 0;
};

/// Scans the bytes of the segment that starts at index `first`.
inline void salvage_segment(bytes_view bytes, index_t first, salvaged_state& found) {
  found.last = std::max(found.last, first - 1);
  position before = segment_header::decode(bytes).value_or(segment_header()).base;
  // Payload bytes may look like a header, so only indexes that fit into this segment count.
  const index_t max_index = first + bytes.size() / log_format::record_header_bytes;
  for (std::size_t at = log_format::segment_header_bytes; at + log_format::record_header_bytes <= bytes.size();) {
    const auto header = log_codec::decode_header(bytes.data() + at);
    if (!header || header->index < first || header->index > max_index) {
      at += log_format::record_alignment;
      continue;
    }
    found.last = std::max(found.last, header->index);
    record whole;
    if (header->kind() == config_record && header->index > found.members_index &&
        log_codec::decode_record(bytes.subspan(at), before, whole) == log_codec::record_verdict::ok) {
      if (auto config = decode_configuration(whole.payload)) found.members = std::move(config);
      found.members_index = header->index;
    }
    before = {header->epoch(), header->index, header->chain};
    at += header->total_bytes();
  }
}

/// Scans the files of a log without opening it.
template <environment Env>
void salvage_log(Env& env, const std::string& directory, salvaged_state& found) {
  error_code ec;
  for (const std::string& name : env.list(directory, ec)) {
    const std::string path = file_paths::join(directory, name);
    const index_t first = log_files::parse_segment_name(name);
    if (first == 0 && name != log_files::watermark) continue;
    const auto file = env.open(path, open_mode::read, ec);
    std::vector<std::byte> bytes(ec ? 0 : static_cast<std::size_t>(file.size(ec)));
    if (!ec) (void)lockstep::detail::read_around_damage(file, 0, bytes, ec);
    if (ec) throw system_error(ec, "cannot read " + path);
    if (first == 0) {
      found.last = std::max(found.last, log_codec::decode_watermark(bytes).value_or(position()).index);
    } else {
      salvage_segment(bytes, first, found);
    }
  }
  if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot list " + directory);
}

}  // namespace lockstep::raft::detail
