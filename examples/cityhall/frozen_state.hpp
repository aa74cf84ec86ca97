// frozen_state: writes the snapshot of a changing state without copying the state. Pure.
//
//   frozen_state frozen(state);
//   state.apply(next, [&](auto key, auto* value) { frozen.before_change(key, value); });   // any number of times
//   while (frozen.write(state, piece, 1 << 20)) store(piece);                              // in between
//
// If a pair changes before it is written, its old value is saved. The result equals that of encode_snapshot().
#pragma once

#include "cityhall/snapshot.hpp"

#include <map>
#include <memory>
#include <optional>
#include <string>

namespace lockstep::cityhall {

class frozen_state {
 public:
  explicit frozen_state(const kv_state& of)
      : at_(of.at()), bytes_(snapshot_bytes(of)), check_(XXH3_createState(), &XXH3_freeState) {
    if (!check_) throw std::bad_alloc();
    XXH3_64bits_reset(check_.get());
    write_snapshot_head(head_, of);
  }

  [[nodiscard]] const position& at() const noexcept { return at_; }
  /// The size of the whole snapshot.
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }

  /// @param value  null when the key is missing.
  void before_change(std::string_view key, const std::string* value) {
    if (ended_ || (written_ && key <= *written_)) return;
    changed_.try_emplace(std::string(key), value ? std::optional(*value) : std::nullopt);
  }

  /// Appends about `piece_bytes` of the snapshot. `state` must be the one given to the constructor.
  /// @return whether there is more.
  bool write(const kv_state& state, byte_buffer& to, std::size_t piece_bytes) {
    const std::size_t begin = to.size();
    to.append(head_.view());
    head_.clear();
    ended_ = write_pairs(state, to, begin + piece_bytes);
    const bytes_view added = to.view().subspan(begin);
    XXH3_64bits_update(check_.get(), added.data(), added.size());
    if (ended_) field_writer(to).number(std::uint64_t{XXH3_64bits_digest(check_.get())});
    return !ended_;
  }

 private:
  // @return whether all were written.
  bool write_pairs(const kv_state& state, byte_buffer& to, std::size_t upto) {
    const kv_state::pair_map& pairs = state.pairs();
    auto live = written_ ? pairs.upper_bound(*written_) : pairs.begin();
    while (live != pairs.end() || !changed_.empty()) {
      if (to.size() >= upto) return false;
      const auto old = changed_.begin();
      const bool as_it_was = old != changed_.end() && (live == pairs.end() || old->first <= live->first);
      const std::string* const value = !as_it_was ? &live->second : old->second ? &*old->second : nullptr;
      written_ = as_it_was ? old->first : live->first;
      if (value) field_writer(to).text(*written_).text(*value);
      if (live != pairs.end() && live->first == *written_) ++live;
      if (as_it_was) changed_.erase(old);
    }
    return true;
  }

  const position at_;
  const std::uint64_t bytes_;
  std::unique_ptr<XXH3_state_t, decltype(&XXH3_freeState)> check_;  // aligned, unlike a member of a coroutine's frame
  byte_buffer head_;                                                // until it is written
  bool ended_ = false;
  std::optional<std::string> written_;                                      // the last key
  std::map<std::string, std::optional<std::string>, std::less<>> changed_;  // old values; nothing: key was absent
};

}  // namespace lockstep::cityhall
