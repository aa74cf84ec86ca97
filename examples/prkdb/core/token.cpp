#include "prkdb/core/token.hpp"

#include "prkdb/core/error.hpp"

#include <lockstep/base/checksum.hpp>

#include <fmt/format.h>

#include <charconv>

namespace lockstep::prkdb {

std::uint32_t partition_of(std::string_view key, std::size_t count) {
  return count == 1 ? 0 : static_cast<std::uint32_t>(xxh3_64(as_bytes(key)) % count);
}

write_token write_token::of(const position& at, const partition& in) {
  write_token made;
  made.positions.resize(in.count);
  made.positions[in.index] = at;
  return made;
}

write_token write_token::parse(std::string_view text) {
  if (text == "0") return {};
  const char* next = text.data();
  const char* const end = next + text.size();
  const auto skips = [&](char sign) { return next != end && *next == sign && ++next != nullptr; };
  const auto reads = [&](std::uint64_t& number, int base) {
    const auto read = std::from_chars(next, end, number, base);
    next = read.ptr;
    return read.ec == std::errc();
  };
  write_token made;
  bool is_sound = true;
  do {
    position& at = made.positions.emplace_back();
    is_sound = skips('0') || (reads(at.epoch, 10) && skips('-') && reads(at.index, 10) && at.index != 0 && skips('-') &&
                              reads(at.chain, 16));
  } while (is_sound && skips(','));
  if (is_sound && next == end) return made;
  throw error(fault::invalid,
              fmt::format("'{}' is not a token; use what a write returned, or 0 for the beginning", text));
}

std::string write_token::text() const {
  std::string made;
  for (const position& at : positions) {
    if (!made.empty()) made += ',';
    made += at.index == 0 ? "0" : fmt::format("{}-{}-{:016x}", at.epoch, at.index, at.chain);
  }
  return made.empty() ? "0" : made;
}

position write_token::at(const partition& in) const {
  if (positions.empty()) return {};
  if (positions.size() == in.count) return positions[in.index];
  throw error(fault::other_history, fmt::format("the token is of a database with {} partitions; this one has {}",
                                                positions.size(), in.count));
}

void write_token::include(const write_token& other) {
  positions.resize(std::max(positions.size(), other.positions.size()));
  for (std::size_t i = 0; i < other.positions.size(); ++i) {
    if (other.positions[i].index > positions[i].index) positions[i] = other.positions[i];
  }
}

}  // namespace lockstep::prkdb
