// A folder on a Linux file system.
#pragma once

#include "live_files/folder.hpp"

#include <asio/thread_pool.hpp>

namespace lockstep::live_files {

/// @param syncing  outlives the folder and its files. Syncs run there, so that they do not delay the Raft log's.
/// @throws system_error: `root` cannot be opened.
std::unique_ptr<folder> open_posix_folder(const std::string& root, asio::thread_pool& syncing);

}  // namespace lockstep::live_files
