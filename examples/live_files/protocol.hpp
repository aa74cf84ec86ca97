// The rpc methods of a node, beside those of service/group_calls.hpp and kit/members/exchange.hpp. Structs are written
// as values (base/values.hpp).
#pragma once

#include "live_files/history.hpp"

#include <lockstep/base/errors.hpp>
#include <lockstep/base/values.hpp>

namespace lockstep::live_files {

inline constexpr const char* default_cluster = "live_files";

/// How the reason begins for which a node has skipped a path that it should send.
inline constexpr const char* unreadable = "cannot be read: ";

/// Larger files travel beside the log, in blocks.
inline constexpr std::size_t largest_inside = 128 * 1024;
/// So does what is appended to a file of this size or more.
inline constexpr std::size_t smallest_appended = 32 * 1024;
inline constexpr std::size_t block_bytes = 256 * 1024;
inline constexpr std::size_t sums_at_once = 64;

enum method : std::uint32_t {
  content_method = 200,           ///< content_request → the bytes of one block
  status_method = 201,            ///< nothing → JSON
  verify_method = 202,            ///< nothing → JSON, after the whole folder was read
  sums_method = 203,              ///< content_request → block_sums of up to sums_at_once blocks
  hold_method = 204,              ///< wanted_content → hold_answer, within a second
  history_method = 205,           ///< history_request → a list of events, the newest first
  restore_method = 206,           ///< restore_request → restore_result
  lacks_method = 207,             ///< an index → missing_files
  preview_method = 208,           ///< restore_request → restore_preview; changes nothing
  listing_method = 209,           ///< listing_request → listing_page
  keep_method = 211,              ///< as hold_method, and the node keeps a copy for the history
  new_records_method = 212,       ///< nothing → nothing; releases up to 0.4.0 lack it
  undelete_method = 213,          ///< as restore_method, for the items that are missing now
  undelete_preview_method = 214,  ///< as preview_method, likewise
};

struct content_request {
  std::uint64_t hash_low = 0;
  std::uint64_t hash_high = 0;
  std::uint64_t offset = 0;
};
using block_sums = std::vector<std::uint64_t>;

struct wanted_content {
  content_hash hash;
  std::uint64_t size = 0;
  std::string path;    ///< the file there may have some of its blocks
  node_id source = 0;  ///< asked first
};
/// If the content is not held and there is no trouble, the transfer is still running.
struct hold_answer {
  bool is_held = false;
  std::string trouble;
};

/// The files that were written up to an index, and whose content a node does not have.
struct missing_files {
  bool has_applied = false;  ///< false: the node has not reached that index, and the other fields are empty
  std::uint64_t count = 0;
  std::string first;
};

struct history_request {
  std::string path;  ///< with everything below it; empty: the whole folder
  std::uint64_t limit = 0;
};

struct restore_request {
  std::string path;
  std::optional<index_t> index;  ///< nothing: time_ns decides
  std::uint64_t time_ns = 0;
};
struct restore_result {
  std::string refusal;  ///< not empty: nothing was changed
  index_t at = 0;
  index_t before = 0;  ///< a restore to this index undoes it
  std::uint64_t changed = 0;
  std::map<std::string, std::string> failed;  ///< paths, and why
};

struct restore_preview {
  restore_result result;     ///< as the restore would answer
  std::vector<event> steps;  ///< the first of those that it would take
};

struct listing_request {
  restore_request of;
  std::string after;  ///< the last path of the previous page
};
/// Items as they were at an index, in the order of their paths.
struct listing_page {
  std::string refusal;
  index_t at = 0;
  tree::items items;  ///< empty: there are no more
};

/// @throws system_error: malformed.
template <class T>
T decoded(bytes_view bytes) {
  std::optional<T> value = read_value<T>(bytes);
  if (!value) throw std::system_error(errc::malformed);
  return std::move(*value);
}

}  // namespace lockstep::live_files
