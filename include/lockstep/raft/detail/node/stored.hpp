// How a Raft node works with a state on disk (stored_machine). The machine stores this mark with each commit:
//
//   | "LOCKMRK1" | position of the last applied record | group u32 | the state's size as last seen, u64 | configuration
//   |
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/raft/detail/node/applier.hpp"

namespace lockstep::raft::detail {

inline constexpr std::uint64_t mark_magic = 0x314b524d'4b434f4c;

template <environment Env>
void node_applier<Env>::commit() {
  mark_.clear();
  field_writer(mark_)
      .number(mark_magic)
      .at(applied())
      .number(node_.storage().hard().identity().group)
      .number(state_.state_bytes());
  encode_configuration(mark_, members_);
  mark_bytes_ = state_.machine().commit(as_text(mark_.view()));
  committed_ = applied().index;
}

// Thousands of sessions make the mark large. Batches are then joined, so that it costs a record at most 1 KiB.
template <environment Env>
void node_applier<Env>::commit_if_due() {
  constexpr std::size_t free_kib = 64;
  if (applied().index != committed_ && (mark_bytes_ >> 10) <= free_kib + applied().index - committed_) commit();
}

template <environment Env>
awaitable<void> node_applier<Env>::store() {
  if (committed_ != applied().index) commit();
  return state_.machine().sync();
}

template <environment Env>
bool node_applier<Env>::resume(const std::optional<snapshot_info>& newest) {
  const std::optional<std::string> mark = node_.options().witness ? std::nullopt : state_.machine().stored();
  is_on_disk_ = mark.has_value();
  if (!mark || mark->empty()) return false;
  field_reader from(as_bytes(*mark));
  const bool is_mark = from.number<std::uint64_t>() == mark_magic;
  const position at = from.at();
  stored_group_ = from.number<group_id>();
  const auto state_bytes = from.number<std::uint64_t>();
  std::optional<configuration> members = decode_configuration(from.rest());
  if (!is_mark || !members) throw system_error(errc::malformed, "stored() has not returned what commit() was given");
  if (newest && at.index < newest->id.at.index) return false;
  state_.resume_at(at, state_bytes);
  committed_ = at.index;
  members_ = std::move(*members);
  is_unconfirmed_ = true;
  node_.clock().set(at.index, state_.machine().time_ns());
  return true;
}

inline system_error foreign_state(const std::string& directory, index_t index) {
  return {errc::diverged, "the state machine has stored its state at record " + std::to_string(index) +
                              ", which is not in the history of " + directory +
                              ": the two belong to different nodes, or one was removed or restored alone"};
}

template <environment Env>
void node_applier<Env>::check_stored_against_log() {
  if (!is_unconfirmed_) return;
  const std::optional<position> logged = node_.log().position_at(applied().index);
  const bool was_recovered = node_.storage().repair().generation != 0 && node_.core().group() != stored_group_;
  if (was_recovered && logged && logged->epoch == applied().epoch) {  // recover_group() has rewritten chain and members
    state_.resume_at(*logged, state_.state_bytes());
    members_ = node_.core().members();
  }
  // A log that is being repaired, or that does not sync each record, gets the missing records from the group.
  // No member has the records of an earlier group.
  const bool may_lack_tail = node_.options().log.sync != sync_policy::always && !(was_recovered && stored_group_ != 0);
  const bool may_lag = node_.condition().has_lost_records() || may_lack_tail;
  if (!may_lag && logged != applied()) throw foreign_state(node_.options().directory, applied().index);
}

template <environment Env>
void node_applier<Env>::confirm_stored() {
  if (node_.log().position_at(applied().index) != applied())
    throw foreign_state(node_.options().directory, applied().index);
  is_unconfirmed_ = false;
  node_.wake_callers();
}

}  // namespace lockstep::raft::detail
