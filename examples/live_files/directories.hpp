// Prepares a node's own directories.
#pragma once

#include <string>

namespace lockstep::live_files {

/// The log has the content of small files, whatever their mode.
void hide_from_other_users(const std::string& state);

/// Whether a disk, a volume or a bind mount begins at this directory.
bool is_mount_point(const std::string& path);

/// Chooses the directory for stage/ and history/, whose files are renamed into and out of the folder. That is `state`
/// if it is in the folder's mount, and otherwise a hidden directory in the folder. Contents in the other one are moved.
/// @throws exit_error, system_error.
std::string open_store_directory(const std::string& folder, const std::string& state);

}  // namespace lockstep::live_files
