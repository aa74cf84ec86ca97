// Bearer tokens, and what each allows.
#pragma once

#include <lockstep/base/address.hpp>

#include <string>
#include <string_view>
#include <vector>

namespace lockstep::prkdb {

/// Each includes those before it. `replicate` is for followers, regions, promote and changes of members.
enum class right : std::uint8_t { read, write, replicate };

struct access_rules {
  /// Without tokens, every peer that can connect has all rights.
  std::vector<std::pair<right, std::string>> tokens;
  /// Listen beyond loopback without TLS and tokens.
  bool insecure = false;

  /// Adds lines of "RIGHT SECRET"; a line that begins with # is a comment. @throws error: invalid, with the line's
  /// number.
  void add_tokens(const std::string& lines);
  /// The token that this node presents to others: its first one with the right to replicate.
  [[nodiscard]] std::string own_token() const;

  /// @throws error: unauthorized, forbidden.
  void require(right needed, std::string_view token) const;
  /// @throws error: invalid when data would be open to other machines.
  void check_listener(const address& where, bool is_encrypted) const;
};

bool is_loopback(const address& where);

}  // namespace lockstep::prkdb
