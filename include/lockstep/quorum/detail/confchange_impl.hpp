// The function bodies of lockstep/quorum/confchange.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/wire_texts.hpp"
#include "lockstep/quorum/confchange.hpp"
#include "lockstep/quorum/detail/config_impl.hpp"

namespace lockstep::replicated {

namespace detail {

inline constexpr std::uint8_t changes_version = 1;
inline constexpr std::size_t changes_fixed_bytes = 4;
inline constexpr std::size_t change_fixed_bytes = 10;

/// A configuration under change.
class changing {
 public:
  explicit changing(const configuration& now) : before_(now), after_(now) {}

  /// The current voters keep voting until the joint configuration is left.
  void keep_outgoing(bool auto_leave) {
    after_.voters.outgoing = before_.voters.incoming;
    after_.auto_leave = auto_leave;
  }

  void make(changes_view changes) {
    for (const change& each : changes) {
      if (each.node != 0) make(each);
    }
  }

  void drop_outgoing() {
    after_.voters.outgoing.clear();
    after_.learners.insert(after_.learners_next);
    after_.learners_next.clear();
    after_.witnesses.erase_if([&](node_id id) { return !after_.voters.contains(id); });
    after_.auto_leave = false;
  }

  [[nodiscard]] change_result finish() {
    std::erase_if(after_.addresses, [&](const auto& each) { return !after_.is_member(each.first); });
    if (after_.voters.incoming.empty()) fail(change_error::no_voters_left);
    if (witnesses_suffice(after_)) fail(change_error::witnesses_suffice);
    for (const id_set* const each : sets_of(after_)) {
      if (each->size() > max_set_size) fail(change_error::too_many_members);
    }
    if (error_ != change_error::none) return {error_, {}};
    assert(!broken_invariant(after_));
    return {change_error::none, std::move(after_)};
  }

 private:
  void make(const change& wanted) {
    const node_id id = wanted.node;
    clear_roles(id);  // first, so that no sequence of changes leaves it in two roles
    switch (wanted.type) {
      case change_type::add_voter:
        needs_payloads(id);
        after_.voters.incoming.insert(id);
        break;
      case change_type::add_learner:
        needs_payloads(id);
        // An outgoing voter votes until the joint configuration is left; as a learner it would be both.
        (after_.voters.outgoing.contains(id) ? after_.learners_next : after_.learners).insert(id);
        break;
      case change_type::add_witness:
        after_.voters.incoming.insert(id);
        after_.witnesses.insert(id);
        break;
      case change_type::remove: return;
    }
    if (wanted.address.size() > max_address_bytes) fail(change_error::address_too_long);
    if (!wanted.address.empty()) after_.addresses[id] = wanted.address;
  }

  void clear_roles(node_id id) {
    after_.voters.incoming.erase(id);
    after_.learners.erase(id);
    after_.learners_next.erase(id);
    // A witness of the outgoing half stays a witness while that half votes.
    const bool still_witness = before_.witnesses.contains(id) && after_.voters.outgoing.contains(id);
    if (!still_witness) after_.witnesses.erase(id);
  }

  void needs_payloads(node_id id) noexcept {
    if (before_.witnesses.contains(id)) fail(change_error::witness_has_no_log);
  }

  /// Only the first failure is reported.
  void fail(change_error error) noexcept {
    if (error_ == change_error::none) error_ = error;
  }

  const configuration& before_;
  configuration after_;
  change_error error_ = change_error::none;
};

/// Counts the voters that are added, removed or turned into witnesses.
inline std::size_t voters_that_differ(const configuration& before, const configuration& after) {
  const auto role = [](const configuration& of, node_id id) {
    return std::pair(of.voters.incoming.contains(id), of.witnesses.contains(id));
  };
  std::size_t count = 0;
  const joint either{before.voters.incoming, after.voters.incoming};
  either.for_each([&](node_id id) { count += role(before, id) != role(after, id) ? 1u : 0u; });
  return count;
}

}  // namespace detail

LOCKSTEP_DECL std::string_view describe(change_error error) noexcept {
  switch (error) {
    case change_error::none: return "No error.";
    case change_error::already_joint: return "The configuration is joint: it must be left before the next change.";
    case change_error::not_joint: return "The configuration is not joint: there is nothing to leave.";
    case change_error::no_voters_yet: return "A configuration without voters cannot become joint.";
    case change_error::no_voters_left: return "No voters would be left.";
    case change_error::too_many_voters: return "More than one voter would differ, which needs a joint change.";
    case change_error::witness_has_no_log:
      return "A witness has no payloads: to give it another role, remove it first, then add it with an empty log.";
    case change_error::witnesses_suffice: return "A majority could consist of witnesses alone.";
    case change_error::too_many_members: return "A configuration has room for 255 nodes of a kind.";
    case change_error::address_too_long: return "An address has at most 255 bytes.";
    case change_error::votes_already: return "The node is a voter already.";
    case change_error::not_a_member: return "The node is not a member: add it first.";
    case change_error::not_caught_up: return lockstep::detail::wire_text::not_caught_up;
    case change_error::no_majority_left:
      return "No majority of the remaining voters can be reached, so the group would stop. Start or remove the "
             "unreachable voters first.";
  }
  return "Unknown error.";
}

LOCKSTEP_DECL change_result simple_change(const configuration& current, changes_view changes) {
  if (current.is_joint()) return {change_error::already_joint, {}};
  detail::changing next(current);
  next.make(changes);
  change_result result = next.finish();
  if (result && detail::voters_that_differ(current, result.config) > 1) return {change_error::too_many_voters, {}};
  return result;
}

LOCKSTEP_DECL change_result enter_joint(const configuration& current, changes_view changes, bool auto_leave) {
  if (current.is_joint()) return {change_error::already_joint, {}};
  if (current.voters.incoming.empty()) return {change_error::no_voters_yet, {}};
  detail::changing next(current);
  next.keep_outgoing(auto_leave);
  next.make(changes);
  return next.finish();
}

LOCKSTEP_DECL change_result leave_joint(const configuration& current) {
  if (!current.is_joint()) return {change_error::not_joint, {}};
  detail::changing next(current);
  next.drop_outgoing();
  return next.finish();
}

LOCKSTEP_DECL change_result apply(const configuration& current, const change_list& list) {
  if (list.how == transition::simple) return simple_change(current, list.changes);
  return enter_joint(current, list.changes, list.how == transition::joint_auto_leave);
}

LOCKSTEP_DECL change moved_to(const configuration& current, node_id id, std::string address) {
  const change_type votes = current.witnesses.contains(id) ? change_type::add_witness : change_type::add_voter;
  return {current.voters.contains(id) ? votes : change_type::add_learner, id, std::move(address)};
}

LOCKSTEP_DECL transition needed_transition(const configuration& current, changes_view changes) {
  const bool several = simple_change(current, changes).error == change_error::too_many_voters;
  return several ? transition::joint_auto_leave : transition::simple;
}

LOCKSTEP_DECL void encode_changes(byte_buffer& buffer, const change_list& list) {
  assert(list.changes.size() <= max_changes);
  std::byte* const fixed = buffer.extend(detail::changes_fixed_bytes);
  store_le<std::uint8_t>(fixed, detail::changes_version);
  store_le<std::uint8_t>(fixed + 1, static_cast<std::uint8_t>(list.how));
  store_le<std::uint16_t>(fixed + 2, static_cast<std::uint16_t>(list.changes.size()));
  for (const change& each : list.changes) {
    assert(each.address.size() <= max_address_bytes);
    std::byte* const at = buffer.extend(detail::change_fixed_bytes);
    store_le<std::uint8_t>(at, static_cast<std::uint8_t>(each.type));
    store_le<std::uint8_t>(at + 1, static_cast<std::uint8_t>(each.address.size()));
    store_le<node_id>(at + 2, each.node);
    buffer.append(as_bytes(each.address));
  }
}

LOCKSTEP_DECL std::optional<change_list> decode_changes(bytes_view bytes) {
  if (bytes.size() < detail::changes_fixed_bytes) return std::nullopt;
  const auto version = load_le<std::uint8_t>(bytes.data());
  const auto how = load_le<std::uint8_t>(bytes.data() + 1);
  const std::size_t count = load_le<std::uint16_t>(bytes.data() + 2);
  bytes = bytes.subspan(detail::changes_fixed_bytes);
  if (version != detail::changes_version || how > static_cast<std::uint8_t>(transition::joint_explicit)) {
    return std::nullopt;
  }
  if (count > max_changes || count * detail::change_fixed_bytes > bytes.size()) return std::nullopt;

  change_list list;
  list.how = static_cast<transition>(how);
  list.changes.reserve(count);
  while (list.changes.size() < count) {
    if (bytes.size() < detail::change_fixed_bytes) return std::nullopt;
    const auto type = load_le<std::uint8_t>(bytes.data());
    const std::size_t length = load_le<std::uint8_t>(bytes.data() + 1);
    const auto node = load_le<node_id>(bytes.data() + 2);
    bytes = bytes.subspan(detail::change_fixed_bytes);
    if (type < static_cast<std::uint8_t>(change_type::add_voter) ||
        type > static_cast<std::uint8_t>(change_type::remove) || length > bytes.size()) {
      return std::nullopt;
    }
    list.changes.push_back({static_cast<change_type>(type), node, std::string(as_text(bytes.first(length)))});
    bytes = bytes.subspan(length);
  }
  if (!bytes.empty()) return std::nullopt;
  return list;
}

}  // namespace lockstep::replicated
