// The format of a state file (storage/state_file.hpp).
//
// DIR/hard_state has two slots of one page each. Writes alternate between them, so the last acknowledged state is never
// overwritten:
//
//    0        8         12       16         24     32     40     48            112     120     128        136     144
//   +--------+---------+--------+----------+------+------+------+-------------+-------+-------+----------+-------+---
//   | magic  | version | length | sequence | term | vote | node | cluster[64] | check | group | founders | check | 0
//   +--------+---------+--------+----------+------+------+------+-------------+-------+-------+----------+-------+---
//
//   sequence  rises by one with each write; slot (sequence mod 2) holds it
//   term      with `vote`, the first two words of the state; see state_layout
//   cluster   the cluster's id, `length` bytes long, then zeros
//   check     XXH3-64 of all bytes before it
//   group     see node_identity, also for `founders`. If both are 0, so is the check after them, as in older releases
//
// Zeros pad this to 512 bytes, and a slot holds eight copies, one per sector. A disk writes a sector atomically, so
// each copy in a torn slot has the old state or the new, unacknowledged one. Either is safe; the reader takes the new
// one. It skips damaged copies. A slot without a good copy may have been the newest, so the file is then corrupt: a
// node that forgot its vote could vote twice (Raft paper, section 5.2).
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/frame/hello.hpp"
#include "lockstep/storage/node_directory.hpp"

#include <array>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

namespace lockstep::raft {

/// Superseded by node_storage::state_layout. Specialising either has the same effect.
template <class State>
struct stored_hard_state;

}  // namespace lockstep::raft

namespace lockstep::node_storage {

/// Describes how a State is stored. Specialise it with:
/// - `static constexpr std::uint64_t magic`, unique to the State;
/// - `using words = std::array<std::uint64_t, N>`, N >= 2. Words after the first two are stored before `check`;
/// - `static words encode(const State&)` and `static State decode(const words&)`;
/// - `static bool may_follow(const State& next, const State& now)`: whether `next` keeps the promises of `now`.
template <class State>
struct state_layout : raft::stored_hard_state<State> {};

namespace state_format {

inline constexpr std::string_view file_name = "hard_state";
inline constexpr std::uint32_t version = 1;
inline constexpr std::size_t copy_bytes = 512;
/// The offset of the first `check`.
template <class State>
inline constexpr std::size_t check_offset = 96 + 8 * std::tuple_size_v<typename state_layout<State>::words>;
/// The offset after the second `check`, where the padding begins.
template <class State>
inline constexpr std::size_t end_offset = check_offset<State> + 32;
inline constexpr std::size_t slot_bytes = 4096;
inline constexpr std::size_t slot_count = 2;  ///< in each file
#pragma push_macro("slots")                   // a keyword of Qt
#undef slots
inline constexpr std::size_t slots = slot_count;  ///< Superseded by slot_count.
#pragma pop_macro("slots")

/// @param page  slot_bytes long.
template <class State>
void encode_slot(mutable_bytes page, std::uint64_t sequence, const State& state,
                 const node_identity& identity) noexcept;

/// The content of a slot.
template <class State>
struct slot {
  std::uint64_t sequence = 0;
  State state;
  node_identity identity;

  /// @param number  the slot's position in the file.
  /// @return the newest of its copies; nothing when none is good.
  static std::optional<slot> decode(bytes_view page, std::size_t number);
};

// --- implementation

template <class State>
void encode_slot(mutable_bytes page, std::uint64_t sequence, const State& state,
                 const node_identity& identity) noexcept {
  constexpr std::size_t check = check_offset<State>;
  static_assert(end_offset<State> <= copy_bytes, "only one sector is written atomically");
  const auto words = state_layout<State>::encode(state);
  assert(page.size() == slot_bytes && identity.cluster.size() <= max_cluster_bytes);
  std::memset(page.data(), 0, copy_bytes);
  std::byte* const to = page.data();
  store_le(to, state_layout<State>::magic);
  store_le(to + 8, version);
  store_le(to + 12, static_cast<std::uint32_t>(identity.cluster.size()));
  store_le(to + 16, sequence);
  store_le(to + 24, words[0]);
  store_le(to + 32, words[1]);
  store_le(to + 40, identity.node);
  std::memcpy(to + 48, identity.cluster.data(), identity.cluster.size());
  for (std::size_t i = 2; i < words.size(); ++i) store_le(to + 96 + 8 * i, words[i]);
  store_le(to + check, xxh3_64({to, check}));
  if (identity.group != 0 || identity.founders != 0) {
    store_le(to + check + 8, std::uint64_t{identity.group});
    store_le(to + check + 16, identity.founders);
    store_le(to + check + 24, xxh3_64({to, check + 24}));
  }
  for (std::size_t at = copy_bytes; at < slot_bytes; at += copy_bytes) std::memcpy(to + at, to, copy_bytes);
}

template <class State>
std::optional<slot<State>> slot<State>::decode(bytes_view page, std::size_t number) {
  constexpr std::size_t check = check_offset<State>;
  std::optional<slot> newest;
  for (std::size_t at = 0; at + copy_bytes <= page.size(); at += copy_bytes) {
    const std::byte* const from = page.data() + at;
    const auto length = load_le<std::uint32_t>(from + 12);
    const auto sequence = load_le<std::uint64_t>(from + 16);
    const auto group = load_le<std::uint64_t>(from + check + 8);
    const auto founders = load_le<std::uint64_t>(from + check + 16);
    const auto group_check = load_le<std::uint64_t>(from + check + 24);
    const bool knows_group = group != 0 || founders != 0 || group_check != 0;
    const bool good = load_le<std::uint64_t>(from) == state_layout<State>::magic &&
                      load_le<std::uint32_t>(from + 8) == version &&
                      load_le<std::uint64_t>(from + check) == xxh3_64({from, check}) &&
                      sequence % slot_count == number && length <= max_cluster_bytes && group <= ~std::uint32_t{0} &&
                      (!knows_group || group_check == xxh3_64({from, check + 24}));
    if (!good || (newest && newest->sequence >= sequence)) continue;
    newest.emplace();
    newest->sequence = sequence;
    typename state_layout<State>::words words{load_le<std::uint64_t>(from + 24), load_le<std::uint64_t>(from + 32)};
    for (std::size_t i = 2; i < words.size(); ++i) words[i] = load_le<std::uint64_t>(from + 96 + 8 * i);
    newest->state = state_layout<State>::decode(words);
    newest->identity = {std::string(as_text({from + 48, length})), load_le<std::uint64_t>(from + 40),
                        static_cast<std::uint32_t>(group), founders};
  }
  return newest;
}

}  // namespace state_format

}  // namespace lockstep::node_storage
