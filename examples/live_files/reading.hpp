// Hashes files and folders. Hashing a large one yields to the node's other work. Read errors are thrown.
#pragma once

#include "live_files/folder.hpp"
#include "live_files/ignore.hpp"
#include "live_files/protocol.hpp"

#include <lockstep/async/asio_compat.hpp>
#include <lockstep/env/env.hpp>

#include <functional>

namespace lockstep::live_files {

inline awaitable<void> let_others_run() {
  const auto executor = co_await this_coro::executor;
  co_await asio::post(executor, use_awaitable);
}

/// Leaves the hash and the target empty.
item item_of(const stamp& disk);
/// Reads up to `size` bytes from the start.
std::string read_start(const open_file& from, std::uint64_t size);
content_hash hash_at_once(const open_file& of);
bool is_zeros(bytes_view block);
/// Returns 0 if and only if the block is all zeros.
std::uint64_t sum_of_block(bytes_view block);

/// The pause between two attempts that each read a whole file. It limits their share of the node's time.
inline duration pause_for(std::uint64_t file_bytes) {
  return std::chrono::milliseconds(std::min<std::uint64_t>(file_bytes / 32'000, 60'000));
}

struct file_digest {
  content_hash hash;
  block_sums sums;
};
/// Hashes the first `size` bytes. @return nothing if the file is shorter.
awaitable<std::optional<file_digest>> digest_of(file_ptr file, std::uint64_t size);

/// One number for a folder: equal when names, contents, permissions and times are. Skipped paths do not count.
struct folder_sum {
  content_hash hash;
  std::uint64_t items = 0;
  std::uint64_t unread = 0;  ///< paths that this process may not read
  std::string first_unread;
};
using mode_lookup = std::function<std::uint32_t(const std::string& path, const stamp& disk)>;
/// @param mode_of  gives the permissions that count for an item.
awaitable<folder_sum> sum_up(const folder& of, const ignore_rules& ignored, const mode_lookup& mode_of);

}  // namespace lockstep::live_files
