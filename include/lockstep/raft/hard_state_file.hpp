// hard_state_file: a Raft node's term and vote, made durable before any message reveals them.
//
// storage/state_file.hpp has the contract, and storage/state_format.hpp the format.
#pragma once

#include "lockstep/env/real.hpp"
#include "lockstep/log/directory.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/state/group_id.hpp"
#include "lockstep/storage/node_directory.hpp"
#include "lockstep/storage/state_file.hpp"

#include <array>
#include <cstddef>
#include <cstdint>

namespace lockstep::raft {

/// The layout of a Raft node's state file. The words are the term and the vote.
template <>
struct stored_hard_state<hard_state> {
  static constexpr std::uint64_t magic = 0x31545348'4b434f4c;  // "LOCKHST1"
  using words = std::array<std::uint64_t, 2>;

  /// The words that the state file stores.
  static words encode(const hard_state& value) noexcept { return {value.term, value.vote}; }
  /// The inverse of encode().
  static hard_state decode(const words& fields) noexcept { return {fields[0], fields[1]}; }
  /// The term never falls, and a vote never changes within its term.
  static bool may_follow(const hard_state& next, const hard_state& current) noexcept {
    return next.term > current.term || (next.term == current.term && (current.vote == 0 || next.vote == current.vote));
  }
};

/// node_storage::state_format, with hard_state as the default state.
namespace hard_state_format {

using node_storage::state_format::check_offset;
using node_storage::state_format::copy_bytes;
using node_storage::state_format::end_offset;
using node_storage::state_format::file_name;
using node_storage::state_format::slot;
using node_storage::state_format::slot_bytes;
using node_storage::state_format::slot_count;
using node_storage::state_format::version;
#pragma push_macro("slots")  // a keyword of Qt
#undef slots
using node_storage::state_format::slots;
#pragma pop_macro("slots")

inline constexpr std::size_t copy_used = end_offset<hard_state>;

/// Writes one slot of the file into `page`; see storage/state_format.hpp.
template <class State = hard_state>
void encode_slot(mutable_bytes page, std::uint64_t sequence, const State& state,
                 const node_identity& identity) noexcept {
  node_storage::state_format::encode_slot(page, sequence, state, identity);
}

}  // namespace hard_state_format

using hard_state_file = basic_hard_state_file<real::env>;

}  // namespace lockstep::raft

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class lockstep::node_storage::basic_state_file<lockstep::real::env, lockstep::raft::hard_state>;
#endif
