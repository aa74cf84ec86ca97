// frozen_state: writes the snapshot of a changing state without copying the state. Pure.
//
//   frozen_state frozen(state);
//   state.apply(next, [&](auto key, auto* value) { frozen.before_change(key, value); });   // any number of times
//   while (frozen.write(piece, 1 << 20)) store(piece);                                     // in between
//
// The result equals that of encode_snapshot().
#pragma once

#include "cityhall/snapshot.hpp"

#include <lockstep/base/checksum.hpp>
#include <lockstep/base/map_view.hpp>

#include <string>

namespace lockstep::cityhall {

class frozen_state {
 public:
  /// @param of  must outlive the last write().
  explicit frozen_state(const kv_state& of) : at_(of.at()), bytes_(snapshot_bytes(of)), unwritten_(of.pairs()) {
    write_snapshot_head(head_, of);
  }

  [[nodiscard]] const position& at() const noexcept { return at_; }
  /// The size of the whole snapshot.
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }

  /// @param value  null when the key is missing.
  void before_change(std::string_view key, const std::string* value) {
    unwritten_.before_change(key, value);  // copies the pair unless it is written already
  }

  /// Appends about `piece_bytes` of the snapshot. @return whether there is more.
  bool write(byte_buffer& to, std::size_t piece_bytes) {
    const std::size_t begin = to.size();
    to.append(head_.view());
    head_.clear();
    const bool has_more = unwritten_.read([&](const std::string& key, const std::string& value) {
      field_writer(to).text(key).text(value);
      return to.size() - begin < piece_bytes;
    });
    check_.add(to.view().subspan(begin));
    if (!has_more) field_writer(to).number(check_.result());
    return has_more;
  }

 private:
  const position at_;
  const std::uint64_t bytes_;
  xxh3_stream check_;
  byte_buffer head_;  // until it is written
  map_view<kv_state::pair_map> unwritten_;
};

}  // namespace lockstep::cityhall
