// Replicated counters. Replace the requests and the state with your own.
#pragma once

#include <lockstep/service.hpp>

#include <cstdint>
#include <limits>
#include <map>
#include <string>

namespace app {

namespace raft = lockstep::raft;
namespace replicated = lockstep::replicated;
namespace sequencer = lockstep::sequencer;  // NOLINT(misc-unused-alias-decls)
namespace shipping = lockstep::shipping;    // NOLINT(misc-unused-alias-decls)

struct add {
  std::string name;
  std::uint64_t amount;
};
struct sell {
  std::string name;
  std::uint64_t amount;
};
struct get {
  std::string name;
};

struct counters {
  static constexpr unsigned version = 1;

  struct change {
    std::uint64_t sold;
    std::uint64_t left;
  };

  std::map<std::string, std::uint64_t> all;  // also the snapshot

  // Runs once on every member, in log order. It must depend only on the state, the request and the context.
  std::uint64_t apply(const add& wanted, const replicated::context&) {
    std::uint64_t& count = all[wanted.name];
    if (wanted.amount > std::numeric_limits<std::uint64_t>::max() - count)
      throw replicated::rejected("it would overflow");
    return count += wanted.amount;
  }

  // Returns how many are left.
  std::uint64_t apply(const sell& wanted, const replicated::context& now, replicated::publisher<change>& changes) {
    if (now.version >= 1 && wanted.amount > 3) throw replicated::rejected("at most 3 for each sale");
    const std::uint64_t stock = read(get{wanted.name});
    if (stock < wanted.amount) throw replicated::rejected("only " + std::to_string(stock) + " in stock");
    all[wanted.name] = stock - wanted.amount;
    changes.publish({wanted.amount, stock - wanted.amount}, wanted.name);
    return stock - wanted.amount;
  }

  std::uint64_t read(const get& wanted) const {
    const auto found = all.find(wanted.name);
    return found == all.end() ? 0 : found->second;
  }
};

// Add new requests, and new fields, at the end. The other engines are sequencer::service and shipping::service.
using service = raft::service<counters, add, get, sell>;

// Sets the members' options, for the program and for its simulation.
inline void configure(service::engine_options& /*options*/) {}

}  // namespace app
