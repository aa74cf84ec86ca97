// Names and keys, and the bytes by which they sort: by collection, then whole numbers by value, then other texts.
#pragma once

#include <string>
#include <string_view>
#include <utility>

namespace lockstep::prkdb {

inline constexpr std::size_t max_key_bytes = std::size_t{64} << 10;

/// The collection of PrkDB's own entries. It sorts before first_user_key.
inline constexpr std::string_view internal_collection;
inline constexpr std::string_view first_user_key = "\1";

/// Validates the name of a collection, node or region. @throws error: invalid, which begins with `what`.
void check_name(std::string_view what, std::string_view name);
/// @throws error: invalid, too_large.
void check_key(std::string_view key);

/// With an empty key, the result sorts before all keys of the collection.
std::string storage_key(std::string_view collection, std::string_view key);
/// The result sorts after all keys of the collection.
inline std::string end_of_collection(std::string_view collection) { return std::string(collection) + '\1'; }
/// The collection and the key of a storage_key().
std::pair<std::string, std::string> split_storage_key(std::string_view stored);

}  // namespace lockstep::prkdb
