// paths: file names that all blocks share. Text only; nothing here touches a file system.
#pragma once

#include "lockstep/base/language.hpp"

#include <string>
#include <string_view>

namespace lockstep::file_paths {

/// Ends the name of a file that is still being written. After a crash such a file can be deleted.
inline constexpr std::string_view temporary_suffix = ".tmp";
/// The file that a process locks to own a directory.
inline constexpr std::string_view lock = "LOCK";

/// Returns `directory/name`, without normalising either part.
inline std::string join(const std::string& directory, std::string_view name) {
  return directory + "/" + std::string(name);
}

/// The directory that holds the name `path`. The name is durable once this directory is synced (D2).
inline std::string parent(std::string path) {
  while (path.size() > 1 && path.ends_with('/')) path.pop_back();
  const std::size_t slash = path.find_last_of('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

}  // namespace lockstep::file_paths
