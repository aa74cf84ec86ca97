// server_list: the addresses of a client, which node has answered at each, and which to try next. Pure.
//
// A client is *given* some addresses. A member of a group also *advertises* one, at which the other members reach it.
// From the client's machine that one may lead nowhere, or to another node, as when ports are forwarded. So an address
// is judged by the node that answers there, and a given address that reaches a member is used for that member.
//
// clients/python/lockstep/addresses.py has the same rules.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::detail {

class server_list {
 public:
  explicit server_list(std::vector<address> given) : given_(std::move(given)) { replace(given_); }

  /// Keeps what is known of the addresses that stay.
  void replace(const std::vector<address>& endpoints) {
    const std::vector<server> before = std::exchange(all_, {});
    for (const address& each : endpoints) add(each);
    for (const server& each : before) {
      if (const std::size_t at = index_of(each.where); at != size()) all_[at] = each;
    }
  }
  void add(const address& where) {
    if (index_of(where) == size()) all_.emplace_back(where, std::count(given_.begin(), given_.end(), where) != 0);
  }
  /// Does not add the address.
  void advertise(node_id member, const address& where) {
    for (server& each : all_) {
      if (each.advertiser == member) each.advertiser = 0;
      if (each.where == where) each.advertiser = member;
    }
  }

  /// @param node  has answered there; 0: one that has named no id.
  void meet(const address& where, node_id node) {
    server* const it = note_attempt(where);
    if (!it) return;
    it->met = node;
    it->last_error.clear();
  }
  /// The node that has answered there belongs to another group, so its id means nothing.
  void disown(const address& where) { meet(where, std::numeric_limits<node_id>::max()); }
  void fail(const address& where, std::string why) {
    if (server* const it = note_attempt(where)) it->last_error = std::move(why);
  }
  /// The member that next_way_to() has sought is found. Its id alone is no proof: a former member may still run.
  void end_search() noexcept { sought_ = 0; }
  /// Counts each address as not tried yet.
  void begin_round() {
    for (server& each : all_) each.was_tried = false;
  }

  [[nodiscard]] std::size_t size() const noexcept { return all_.size(); }
  [[nodiscard]] const address& operator[](std::size_t at) const { return all_[at].where; }
  /// Whether that member has answered at the last attempt there.
  [[nodiscard]] bool reaches(const address& where, node_id member) const {
    const std::size_t at = index_of(where);
    return at != size() && all_[at].reaches(member);
  }
  /// Likewise, at any address.
  [[nodiscard]] bool reaches(node_id member) const {
    return std::any_of(all_.begin(), all_.end(), [member](const server& each) { return each.reaches(member); });
  }
  /// Whether it is only advertised, by a member that a given address reaches.
  [[nodiscard]] bool is_needless(const address& where) const {
    const std::size_t at = index_of(where);
    if (at == size() || all_[at].is_given) return false;
    const auto replaces = [&](const server& each) { return each.is_given && each.reaches(all_[at].advertiser); };
    return std::any_of(all_.begin(), all_.end(), replaces);
  }
  /// Whether the node there may tell a client that has no group yet which one is meant. An advertised address may only
  /// if the client shares the members' addresses: a member has answered at a given address that it also advertises.
  [[nodiscard]] bool may_name_group(const address& where) const {
    const auto vouches = [&](const server& it) { return it.is_given && (it.where == where || it.is(it.advertiser)); };
    return std::any_of(all_.begin(), all_.end(), vouches);
  }
  /// The last error of each failing address; empty: none fails.
  [[nodiscard]] std::string errors() const {
    std::string text;
    for (const server& each : all_) {
      if (!each.last_error.empty()) text += (text.empty() ? "" : "; ") + each.last_error;
    }
    return text;
  }

  /// The address to try next if any member will do. The advertised ones wait until each given one was tried.
  /// @pre it is not empty.
  [[nodiscard]] address after(const address& left) const {
    const std::size_t from = index_of(left);
    const auto is_due = [&](const server& each) { return each.is_given && !each.was_tried && each.where != left; };
    const bool keeps_to_given = from != size() && all_[from].is_given && std::any_of(all_.begin(), all_.end(), is_due);
    for (std::size_t at = from == size() ? 0 : from + 1;; ++at) {
      const server& each = all_[at % size()];
      if (each.is_given || each.advertiser == 0 || !(keeps_to_given || is_needless(each.where))) return each.where;
    }
  }

  /// The addresses that may reach `member`, the likeliest first.
  [[nodiscard]] std::vector<address> ways_to(node_id member) const {
    std::vector<address> ways;
    for (auto wanted = static_cast<std::uint8_t>(0); chance{wanted} != chance::none; ++wanted) {
      for (const server& each : all_) {
        if (each.chance_for(member) == chance{wanted}) ways.push_back(each.where);
      }
    }
    return ways;
  }
  /// The first of ways_to() that this search for `member` has not tried, and after the last the first again.
  /// @param asked  where another node has named that member.
  std::optional<address> next_way_to(node_id member, const address& asked) {
    if (std::exchange(sought_, member) != member) begin_round();
    std::vector<address> ways = ways_to(member);
    const std::size_t at = index_of(asked);
    if (at != size() && all_[at].met && !all_[at].is(member)) std::erase(ways, asked);
    if (ways.empty()) return std::nullopt;
    for (const address& each : ways) {
      if (!all_[index_of(each)].was_tried) return each;
    }
    begin_round();
    return ways.front();
  }

 private:
  /// That an address reaches a certain member. The best comes first.
  enum class chance : std::uint8_t {
    reaches,
    has_reached,
    given_and_advertised,
    given,
    advertised,
    given_and_failing,
    advertised_and_failing,
    reaches_another,  // a forwarded port may lead elsewhere by now
    none,
  };

  struct server {
    server(address at, bool was_given) : where(std::move(at)), is_given(was_given) {}

    [[nodiscard]] bool is(node_id member) const {
      return member != 0 && met && (*met == 0 ? advertiser : *met) == member;
    }
    [[nodiscard]] bool reaches(node_id member) const { return is(member) && last_error.empty(); }
    [[nodiscard]] chance chance_for(node_id member) const {
      if (is(member)) return last_error.empty() ? chance::reaches : chance::has_reached;
      const bool is_advertised = advertiser == member;
      if (!is_given && !is_advertised) return chance::none;
      if (met) return chance::reaches_another;
      if (is_given && is_advertised) return chance::given_and_advertised;
      if (last_error.empty()) return is_given ? chance::given : chance::advertised;
      return is_given ? chance::given_and_failing : chance::advertised_and_failing;
    }

    address where;
    bool is_given;
    node_id advertiser = 0;
    std::optional<node_id> met;  // the last node that has answered
    std::string last_error;      // empty unless the last attempt failed
    bool was_tried = false;      // in this round
  };

  /// size() if it is not listed.
  [[nodiscard]] std::size_t index_of(const address& where) const {
    std::size_t at = 0;
    while (at != size() && all_[at].where != where) ++at;
    return at;
  }
  server* note_attempt(const address& where) {
    const std::size_t at = index_of(where);
    if (at == size()) return nullptr;
    all_[at].was_tried = true;
    return &all_[at];
  }

  std::vector<address> given_;
  std::vector<server> all_;
  node_id sought_ = 0;  // by next_way_to()
};

/// Why a client does not use the node at `where`.
inline std::string foreign_group_text(const address& where, bool has_group) {
  return where.to_string() + (has_group ? " belongs to another group of this name"
                                        : " may belong to another group: no given address has named its group yet");
}

}  // namespace lockstep::detail
