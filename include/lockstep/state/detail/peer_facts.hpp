// peer_facts: what a member tells the others about itself, and what each connected one has told it. Pure.
//
// A Raft node sends its facts over its own connections, and the other engines by state/detail/fact_exchange.hpp. A
// member's row ends with its connection, because it may return with another version or another disk.
#pragma once

#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/state/detail/room_rule.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::replicated::detail {

/// See state/detail/divergence.hpp.
struct checkpoint {
  index_t first = 0;  ///< `results` covers the records from here; 0: none
  position last;      ///< the last record that was applied. An older Raft peer tells only its index
  std::uint64_t period = 0;
  std::uint64_t format = 0;  ///< hashes of different formats are not compared
  std::uint64_t results = 0;
  std::optional<std::uint64_t> state;
};

/// A member's log time when it sent its facts, for its log up to `last`. See state/detail/log_clock.hpp.
struct clock_reading {
  position last;
  std::uint64_t time_ns = 0;  ///< 0: there is no reading
};

/// What is true of a member, or is not. Unknown letters are ignored.
enum class trait : char {
  supplies_records = 'r',
  has_full_priority = 'p',
  catches_up = 'c',
  is_unusable = 'u',         ///< clients cannot connect to it, so it should not lead
  acknowledged_alone = 'a',  ///< the sequencer: the leader of its last records may have had no quorum_acks
};

/// It is sent as a value, so a later release adds words to `announcement` or letters to `traits`, but no field.
struct member_facts {
  std::uint64_t serial = 0;  ///< rises with each change in a process, except that of the clock
  std::string announcement;  ///< the features that it knows, with spaces between them; a line feed; a service's shape
  std::string traits;
  disk_room room;
  std::uint64_t wants_states_until = 0;  ///< asks for hashes of the state, whatever its size, up to this period
  std::vector<checkpoint> checkpoints;   ///< ascending
  clock_reading clock;

  [[nodiscard]] bool has(trait wanted) const noexcept {
    return traits.find(static_cast<char>(wanted)) != std::string::npos;
  }
};

/// The announcement of another member that applies records.
struct announcement {
  node_id member = 0;
  const std::string* text = nullptr;  ///< null: none has arrived on its present connection
  bool is_connected = false;

  [[nodiscard]] bool has(std::string_view feature) const;
};

enum class support : std::uint8_t {
  lacking,  ///< a connected member has not announced the feature
  unheard,  ///< only members without a connection have not
  whole,
};

/// The gate for each new kind of record. A leader writes one only with whole support, or in a group that is so new that
/// it must not wait for a member that has never been up. Then an older member stops at that record.
[[nodiscard]] support support_for(std::span<const announcement> others, std::string_view feature);

/// Thread safety: none.
class peer_facts {
 public:
  // --- this member

  [[nodiscard]] const member_facts& own() const noexcept { return own_; }
  /// For a change that the others must hear of.
  [[nodiscard]] member_facts& change_own() noexcept {
    ++own_.serial;
    ++changes_;
    return own_;
  }
  /// These two return whether that is a change.
  bool set(trait own, bool has_it);
  bool set_room(const disk_room& own);

  // --- the others

  [[nodiscard]] const std::map<node_id, member_facts>& others() const noexcept { return others_; }
  /// Null unless that member is connected, and has sent its facts.
  [[nodiscard]] const member_facts* of(node_id id) const;
  [[nodiscard]] bool has(node_id id, trait wanted) const;
  /// Null unless that member is connected, and has announced something.
  [[nodiscard]] const std::string* announcement_of(node_id id) const;
  /// Ample, unless that member has reported less.
  [[nodiscard]] disk_room room_of(node_id id) const;
  [[nodiscard]] bool is_another_short() const noexcept { return is_another_short_; }

  void take(node_id from, member_facts facts);
  void forget(node_id disconnected);
  /// Takes a record from the room of the members with short disks, until their next facts.
  void count_stored(const room_need& record);

  /// Rises with each change of any facts.
  [[nodiscard]] std::uint64_t changes() const noexcept { return changes_; }
  /// Rises whenever announcement_of() may have changed.
  [[nodiscard]] std::uint64_t announcements() const noexcept { return announcements_; }

 private:
  void note_change();

  member_facts own_;
  std::map<node_id, member_facts> others_;
  bool is_another_short_ = false;
  std::uint64_t changes_ = 0;
  std::uint64_t announcements_ = 0;
};

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/state/detail/peer_facts_impl.hpp"
#endif
