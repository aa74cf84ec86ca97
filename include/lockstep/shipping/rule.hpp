// The rule under which a leader acknowledges writes, as its claim records it, and the arithmetic on it. Pure.
// docs/block-internals.md has the reasoning.
#pragma once

#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::shipping {

/// A member that counts.
struct seat {
  std::string name;
  std::string address;
  std::uint64_t directory = 0;  ///< drawn again whenever the member may have lost records or promises
  bool is_listed = false;       ///< a leader's options have named it, at this address

  /// Compares all fields.
  friend bool operator==(const seat&, const seat&) = default;
};

/// The seat of that name, or null.
inline const seat* seat_named(std::span<const seat> seats, std::string_view name) {
  const auto found = std::find_if(seats.begin(), seats.end(), [name](const seat& it) { return it.name == name; });
  return found == seats.end() ? nullptr : &*found;
}

/// Whether one of the seats is for that directory.
inline bool has_seat(std::span<const seat> seats, std::uint64_t directory) {
  return std::any_of(seats.begin(), seats.end(), [directory](const seat& it) { return it.directory == directory; });
}

/// A member that a leader reaches, and the last of the leader's records that it has stored.
struct stored_copy {
  const seat* by = nullptr;
  index_t last = 0;
};

/// The members that count, the leader among them, and how many must store a record.
struct roster {
  std::uint64_t min_followers = 0;
  std::vector<seat> seats;

  /// Compares all fields, and the order of the seats.
  friend bool operator==(const roster&, const roster&) = default;

  /// Whether that directory has a seat.
  [[nodiscard]] bool has(std::uint64_t directory) const { return has_seat(seats, directory); }
  /// How many members must store a record. A roster with fewer than min_followers followers acknowledges no write.
  [[nodiscard]] std::size_t copies() const { return std::min<std::size_t>(min_followers + 1, seats.size()); }
  /// How many members a successor must reach, so that one of them has each acknowledged record.
  [[nodiscard]] std::size_t promises() const { return seats.size() + 1 - copies(); }

  /// The last record that is on copies() of these members; 0: too few are among them.
  ///
  /// A member that has come back with another directory may have forgotten a promise to a successor. So it stands in
  /// for its seat only if too few other seats are left.
  [[nodiscard]] index_t stored_by(std::span<const stored_copy> reached) const {
    index_t stored = 0;
    for (const stored_copy& each : reached) {
      if (each.last > stored && has_stored(reached, each.last)) stored = each.last;
    }
    return stored;
  }

 private:
  [[nodiscard]] bool has_stored(std::span<const stored_copy> reached, index_t record) const {
    std::size_t by_holders = 0, by_heirs = 0, vacant = 0;
    for (const seat& place : seats) {
      const auto holds = [&place](const stored_copy& it) { return it.by->directory == place.directory; };
      const auto inherits = [&place](const stored_copy& it) {
        return it.by->name == place.name && (it.by->is_listed || it.by->address == place.address);
      };
      if (const auto holder = std::find_if(reached.begin(), reached.end(), holds); holder != reached.end()) {
        by_holders += holder->last >= record ? 1 : 0;
      } else if (const auto heir = std::find_if(reached.begin(), reached.end(), inherits); heir != reached.end()) {
        by_heirs += heir->last >= record ? 1 : 0;
        ++vacant;
      }
    }
    return by_holders >= std::min(copies(), seats.size() - vacant) && by_holders + by_heirs >= copies();
  }
};

/// How a leader came to lead. Its later claims repeat that.
struct origin {
  epoch_t promoted_in = 0;
  epoch_t lossy_epoch = 0;  ///< the last epoch, of any leader so far, at whose start acknowledged writes may be missing
  std::string loss{};       ///< the promotion's answer
};

/// What a successor relies on. A claim is *confirmed* once it is stored under `now` and under each of `before`. Only
/// then does its leader append another record, unless it forces a change.
struct group_rule {
  roster now;
  std::vector<roster> before{};  ///< those with min_followers above 0 that may still hold
  origin from{};
  index_t acknowledged = 0;  ///< the last record that was known to be, when the claim was made
  /// Not empty: the change was forced while these members were absent. They may still judge by an earlier rule.
  std::vector<std::string> overruled{};

  /// The rule of the next claim.
  /// @param is_confirmed  whether this rule's claim is known to be.
  [[nodiscard]] group_rule followed_by(roster next, bool is_confirmed) const {
    group_rule made{std::move(next), is_confirmed ? std::vector<roster>() : before, from};
    if (now.min_followers != 0 && now != made.now) made.before.push_back(now);
    return made;
  }

  /// Forces the change: of each earlier roster that these members cannot satisfy, it asks only all of them.
  void overrule(const std::vector<seat>& present) {
    for (roster& each : before) {
      const auto is_absent = [&present](const seat& place) { return !has_seat(present, place.directory); };
      const auto absent = static_cast<std::size_t>(std::count_if(each.seats.begin(), each.seats.end(), is_absent));
      if (each.seats.size() - absent >= each.copies()) continue;
      for (const seat& place : each.seats) {
        if (is_absent(place) && std::count(overruled.begin(), overruled.end(), place.name) == 0)
          overruled.push_back(place.name);
      }
      std::erase_if(each.seats, is_absent);
    }
    std::erase_if(before, [](const roster& each) { return each.seats.empty(); });
  }

  /// The last record that these members have stored under this rule.
  [[nodiscard]] index_t stored_by(std::span<const stored_copy> reached, bool is_confirmed) const {
    index_t stored = now.stored_by(reached);
    for (std::size_t at = 0; at != before.size() && !is_confirmed; ++at)
      stored = std::min(stored, before[at].stored_by(reached));
    return stored;
  }
};

/// Whether `later` is a second node with the name of `earlier`, instead of that node after a restart or with a new
/// disk.
inline bool is_other_follower(const seat& earlier, const seat& later) {
  return earlier.directory != 0 && earlier.name == later.name && earlier.directory != later.directory &&
         earlier.address != later.address && !later.is_listed;
}

/// Gives `member` the seat of its name, or a new one.
inline void take_seat(roster& group, const seat& member) {
  const auto is_its = [&member](const seat& it) { return it.name == member.name; };
  std::erase_if(group.seats, [&](const seat& it) { return it.directory == member.directory && !is_its(it); });
  const auto found = std::find_if(group.seats.begin(), group.seats.end(), is_its);
  (found != group.seats.end() ? *found : group.seats.emplace_back()) = member;
}

}  // namespace lockstep::shipping
