// entry: what an engine stores for a key.
#pragma once

#include "prkdb/core/keys.hpp"

#include <lockstep/base/fields.hpp>
#include <lockstep/base/ids.hpp>

namespace lockstep::prkdb {

/// Stored as `| version u64 | history (text) | value |`. The views are valid until the state is next used.
struct entry {
  index_t version = 0;  ///< the index of the record that wrote it; 0: there is no entry. Users see state::version_of()
  std::string_view history;
  std::string_view value;  ///< empty: removed

  static entry of(std::string_view stored) {
    field_reader from(as_bytes(stored));
    return {from.number<index_t>(), from.text(), as_text(from.rest())};
  }
};

/// Whether this is the entry of a removed key, which is kept for its history.
inline bool is_tombstone(std::string_view storage_key, std::string_view stored) {
  return storage_key >= first_user_key && !stored.empty() && entry::of(stored).value.empty();
}

}  // namespace lockstep::prkdb
