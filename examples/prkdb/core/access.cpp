#include "prkdb/core/access.hpp"

#include "prkdb/core/error.hpp"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <asio/ip/address.hpp>

#include <algorithm>
#include <array>
#include <sstream>

namespace lockstep::prkdb {
namespace {
constexpr std::array<std::string_view, 3> right_names = {"read", "write", "replicate"};
}

void access_rules::add_tokens(const std::string& lines) {
  std::istringstream all(lines);
  int number = 0;
  for (std::string line; std::getline(all, line);) {
    ++number;
    std::string name, secret, more;
    std::istringstream(line) >> name >> secret >> more;
    if (name.empty() || name[0] == '#') continue;
    const auto* const named = std::find(right_names.begin(), right_names.end(), name);
    if (named == right_names.end() || secret.empty() || secret[0] == '#' || !(more.empty() || more[0] == '#')) {
      throw error(fault::invalid, fmt::format("line {}: expected read, write or replicate, and then a secret", number));
    }
    tokens.emplace_back(static_cast<right>(named - right_names.begin()), secret);
  }
  if (tokens.empty()) throw error(fault::invalid, "no token found; write lines such as 'replicate SECRET'");
}

std::string access_rules::own_token() const {
  for (const auto& [allowed, secret] : tokens) {
    if (allowed == right::replicate) return secret;
  }
  return {};
}

void access_rules::require(right needed, std::string_view token) const {
  if (tokens.empty()) return;
  if (token.empty()) throw error(fault::unauthorized, "a bearer token is required");
  bool is_known = false;
  for (const auto& [allowed, secret] : tokens) {
    if (secret.size() != token.size() || CRYPTO_memcmp(secret.data(), token.data(), token.size()) != 0) continue;
    if (allowed >= needed) return;
    is_known = true;
  }
  if (!is_known) throw error(fault::unauthorized, "the bearer token is not known");
  throw error(fault::forbidden,
              fmt::format("the bearer token lacks the right to {}", right_names[static_cast<std::size_t>(needed)]));
}

void access_rules::check_listener(const address& where, bool is_encrypted) const {
  if (insecure || is_encrypted || !tokens.empty() || is_loopback(where)) return;
  throw error(fault::invalid, where.to_string() +
                                  " would let other machines read and write all data; use TLS (--tls-cert) or tokens "
                                  "(--tokens), or allow it (--insecure)");
}

bool is_loopback(const address& where) {
  std::error_code is_name;
  const asio::ip::address number = asio::ip::make_address(where.host, is_name);
  return where.is_unix() || where.host == "localhost" || (!is_name && number.is_loopback());
}

}  // namespace lockstep::prkdb
