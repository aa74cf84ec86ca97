// Moves items into and out of the user's folder. A reader sees either the old or the new file. A user's save is never
// overwritten: the replaced item is compared with the expected one, and is moved back if it differs.
#pragma once

#include "live_files/seen.hpp"

namespace lockstep::live_files {

enum class placement : std::uint8_t {
  done,
  edited,     ///< a user changed the path first
  in_use,     ///< a program has the old file open for writing
  no_parent,  ///< the folder above is missing
  not_empty,  ///< the old item is a folder with items in it
};

/// A path in the node's own directory.
struct side_path {
  folder& in;
  std::string path;
};

/// Exchanges `side` with `path`. Only `done` changes anything. @param expected  what is at `path`, if anything.
/// @throws system_error.
placement move_into(folder& users, const std::string& path, const side_path& side, const known_item* expected);

/// Moves a file, a link or an empty folder to `side`. @throws system_error.
placement move_out_of(folder& users, const std::string& path, const side_path& side, const known_item& expected);

}  // namespace lockstep::live_files
