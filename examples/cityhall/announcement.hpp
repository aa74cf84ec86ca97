// announcement: what a leader says of its history in the handshake. Pure.
//
// A history is named by its first record, which holds a random number. A leader announces the name and its epoch in the
// handshake. A leader of an older version announces nothing, and then the records decide.
#pragma once

#include <lockstep/base/ids.hpp>

#include <algorithm>
#include <cstdint>

namespace lockstep::cityhall {

/// 40 bits of the first record's chain; 0: not known, since the record is gone and an older version kept no name.
using history_id = std::uint64_t;

struct announcement {
  history_id history = 0;
  epoch_t epoch = 0;  ///< of the last record; 0: not known

  friend bool operator==(const announcement&, const announcement&) = default;
};

namespace detail {
inline constexpr unsigned epoch_bits = 24;
inline constexpr epoch_t last_announced_epoch = (epoch_t{1} << epoch_bits) - 1;
}  // namespace detail

/// @param first  the position of a history's first record.
inline history_id history_of(const position& first) noexcept {
  return std::max<history_id>(first.chain >> detail::epoch_bits, 1);
}

/// For channel_options::features. The epoch is capped at 2^24 - 1.
inline std::uint64_t to_features(const announcement& of) noexcept {
  return of.history << detail::epoch_bits | std::min(of.epoch, detail::last_announced_epoch);
}
inline announcement from_features(std::uint64_t features) noexcept {
  return {features >> detail::epoch_bits, features & detail::last_announced_epoch};
}

}  // namespace lockstep::cityhall
