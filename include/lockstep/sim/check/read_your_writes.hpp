// read_your_writes: checks that reads from replicas are no staler than their session allows. Pure.
#pragma once

#include "lockstep/sim/check/kv_history.hpp"

#include <algorithm>
#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

namespace lockstep::sim::check {

/// Checks sequential consistency per session. A read with minimum position P is served from a state that holds the
/// history up to P or further. The session must choose a P that covers all its earlier writes and reads. Its reads
/// never go back in time. A read returns the value of the last write in the state that served it.
///
/// @code
/// check::read_your_writes reads;
/// reads.committed(key, index, value);                      // the truth: each write of the history, in order
/// reads.wrote(session, index);                             // the session's write was acknowledged
/// reads.read(session, key, min_index, served_index, value, now);
/// auto broken = reads.finished();                          // after all commits are reported
/// @endcode
class read_your_writes {
 public:
  /// Reports that a write of `key` took effect as record `index`; `value` is `absent` for a delete. Call it in order of
  /// `index`, and before finished().
  violation committed(std::string_view key, index_t index, value_id value);

  /// `session` knows that its write is record `index`.
  void wrote(std::uint64_t session, index_t index);

  /// A read was answered.
  /// @param min_index     the index that it asked the replica to hold.
  /// @param served_index  the last index of the state that served it; 0 if the replica does not report that.
  /// @return a violation of the session's order. finished() reports wrong values.
  violation read(std::uint64_t session, std::string_view key, index_t min_index, index_t served_index, value_id value,
                 moment now);

  /// Checks the value of every read. Call it after all commits are reported.
  [[nodiscard]] violation finished() const;

 private:
  struct version {
    index_t index;
    value_id value;
  };
  using key_map = std::map<std::string, std::vector<version>, std::less<>>;
  using key_entry = key_map::value_type;
  struct known {
    index_t written = 0;
    index_t seen = 0;
  };
  struct answer {
    std::uint64_t session;
    const key_entry* key;
    index_t min_index;
    index_t served_index;
    value_id value;
    moment when;
  };

  static void raise(index_t& at, index_t to) { at = std::max(at, to); }

  key_entry& entry_of(std::string_view key);

  /// How many versions a state up to `index` holds.
  static std::size_t held_at(const std::vector<version>& all, index_t index);
  static value_id value_at(const std::vector<version>& all, std::size_t held);
  static std::string describe(const answer& read);
  static violation wrong(const answer& read, const std::vector<version>& all, std::size_t least, std::size_t most);

  key_map keys_;
  std::unordered_map<std::uint64_t, known> sessions_;  // never iterated
  std::vector<answer> answers_;
};

}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/read_your_writes_impl.hpp"
#endif
