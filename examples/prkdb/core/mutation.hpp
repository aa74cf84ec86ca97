// mutation: what a log record does to one key. A record is pack() of one or more of them, and is applied whole or not
// at all.
//
//   | collection | key | value | history | if_version + 1 (u64; 0: no condition) |      texts: length (u32) and bytes
#pragma once

#include "prkdb/core/encoding.hpp"

#include <optional>
#include <vector>

namespace lockstep::prkdb {

struct mutation {
  std::string_view collection;
  std::string_view key;
  std::string_view value;    ///< a JSON object; empty: the key is removed
  std::string_view history;  ///< see conflicts.hpp; empty where the collection has no strategy
  /// The entry's version, also that of a removed key with a history; 0: there is no entry.
  std::optional<index_t> if_version;
};

inline void append_mutation(byte_buffer& to, const mutation& one) {
  field_writer(to)
      .text(one.collection)
      .text(one.key)
      .text(one.value)
      .text(one.history)
      .number(one.if_version ? *one.if_version + 1 : index_t{0});
}

/// Decodes records one after the other, without allocating for each.
class mutation_reader {
 public:
  /// @return valid as long as `record`, and until the next call. @throws system_error: malformed.
  const std::vector<mutation>& read(bytes_view record) {
    all_.clear();
    field_reader from(as_bytes(unpack(as_text(record), scratch_)));
    while (from.good() && from.left() != 0) {
      all_.push_back({from.text(), from.text(), from.text(), from.text(), std::nullopt});
      if (const auto condition = from.number<index_t>()) all_.back().if_version = condition - 1;
    }
    if (!from.good()) throw std::system_error(errc::malformed, "a PrkDB record is cut short");
    return all_;
  }

 private:
  std::string scratch_;
  std::vector<mutation> all_;
};

}  // namespace lockstep::prkdb
