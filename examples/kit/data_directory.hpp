// Parses, creates and checks the data directory of a server.
#pragma once

#include <string>
#include <string_view>

namespace lockstep::examples {

/// Expands `~/`, `$NAME` and `${NAME}`, which no shell does in files or after `=`. A path that exists as written is not
/// expanded, because an earlier version may have created it.
/// @throws std::invalid_argument if it is empty, or names another user's home or an unset variable.
std::string parse_path(std::string_view text);

/// The state of a data directory before the server changes it.
struct data_directory {
  std::string path;     ///< absolute
  bool is_new = false;  ///< it was missing, or had nothing in it but locks
};

/// Creates `path` and its parents if they are missing.
/// @throws exit_error{usage} naming the path and the cause: a file is in the way, or permission is denied.
/// @throws std::system_error if the disk fails.
data_directory open_data_directory(const std::string& path);

/// Checks a directory for a program that only reads.
/// @throws exit_error{usage} that reports whether it is missing, unreadable or a file.
void check_readable_directory(const std::string& path);

}  // namespace lockstep::examples
