// Every entry that any member of `lifetime` has applied, as a tree, and the leaders that have made them.
#pragma once

#include "office.hpp"

#include <deque>

namespace lockstep::scenarios::lifetime_scenario {

inline std::string in_words(const entry& it) {
  return "write " + std::to_string(it.id) + " (place " + std::to_string(it.place) + ", total " +
         std::to_string(it.total) + ", version " + std::to_string(it.version) + ")";
}

struct applied_write;

/// The time of one member as the leader of one term.
struct reign {
  std::uint64_t number = 0;  ///< from 1, in the order in which they began
  node_id of = 0;
  epoch_t term = 0;
  unsigned era = 0;
  duration sought_at{};
  duration began_at{};
  bool has_led = false;  ///< a promoted member takes no writes until enough followers have connected
  bool is_forced = false;
  bool acknowledges_alone = false;  ///< or it was promoted by the rule of a leader that did
  bool exposes_writes = false;      ///< it acknowledges alone
  epoch_t promoted_in = 0;          ///< under shipping, where a leader begins further terms by itself
  /// What the leader, and each member that it surely reached, had applied when the lead was sought.
  std::vector<const applied_write*> within_reach;
  std::optional<std::string> answer;  ///< the first that the operator got for its promotion
};

struct applied_write {
  entry is;
  applied_write* parent = nullptr;
  position at;  ///< in the log, whose index differs from the entry's after a new history
  const reign* by = nullptr;
  unsigned era = 0;         ///< counts restores and recoveries
  bool is_exposed = false;  ///< its leader acknowledged alone
  bool is_orphan = false;   ///< the operator has destroyed each copy
  bool is_excused = false;  ///< it was lost in a way that the manual names
  bool is_checked = false;  ///< against the disks
  std::optional<duration> acknowledged_at;

  [[nodiscard]] index_t history() const { return is.index - at.index; }
};

/// Whether a state with `last` has `wanted`. Null stands for the empty journal.
inline bool includes(const applied_write* last, const applied_write* wanted) {
  while (last && wanted && last->is.place > wanted->is.place) last = last->parent;
  return !wanted || last == wanted;
}

class lineage {
 public:
  std::map<std::uint64_t, applied_write> writes;  ///< by chain
  std::deque<reign> reigns;
  unsigned era = 0;

  [[nodiscard]] applied_write* find(std::uint64_t chain) {
    const auto found = writes.find(chain);
    return found == writes.end() ? nullptr : &found->second;
  }

  reign& begin_reign(node_id of, epoch_t term) {
    reign& made = reigns.emplace_back();
    made.number = reigns.size();
    made.of = of;
    made.term = term;
    made.era = era;
    return made;
  }
  /// The newest reign of that term; that of `likely` if two members have led it. Null: there was none.
  [[nodiscard]] reign* reign_of(epoch_t term, node_id likely) {
    reign* found = nullptr;
    for (std::size_t at = reigns.size(); at > reigns_before_era_; --at) {
      reign& each = reigns[at - 1];
      if (each.term == term && each.of == likely) return &each;
      if (each.term == term && !found) found = &each;
    }
    return found;
  }
  [[nodiscard]] bool is_of_this_era(const reign& it) const { return it.number > reigns_before_era_; }
  /// The terms begin anew.
  void begin_era() {
    ++era;
    reigns_before_era_ = reigns.size();
  }

  /// Whether the manual lets some later leader lack this write.
  [[nodiscard]] bool may_be_lost(const applied_write& it) const {
    const auto shares_term = [&it](const reign& other) { return &other != it.by && other.term == it.by->term; };
    const auto era_begin = reigns.begin() + static_cast<std::ptrdiff_t>(reigns_before_era_);
    const bool has_successor = it.by->number != reigns.size();
    if (it.is_exposed && has_successor && std::any_of(era_begin, reigns.end(), shares_term)) return true;
    for (std::size_t at = it.by->number; at != reigns.size() && !it.is_orphan; ++at) {
      const reign& later = reigns[at];
      const auto has_it = [&it](const applied_write* last) { return includes(last, &it); };
      const bool may_lack = (later.is_forced && later.has_led) || later.acknowledges_alone || it.is_exposed;
      if (may_lack && std::none_of(later.within_reach.begin(), later.within_reach.end(), has_it)) return true;
    }
    return it.is_orphan;
  }
  /// Whether that leader may go on beside a successor, because it needs no other member or was overruled by force.
  [[nodiscard]] bool may_have_rival(const reign& of) const {
    const auto begin = reigns.begin() + static_cast<std::ptrdiff_t>(of.number) - 1;
    return std::any_of(begin, reigns.end(), [](const reign& it) { return it.is_forced || it.acknowledges_alone; });
  }

 private:
  std::size_t reigns_before_era_ = 0;
};

}  // namespace lockstep::scenarios::lifetime_scenario
