// The function bodies of lockstep/quorum/config.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/quorum/config.hpp"

namespace lockstep::replicated {

LOCKSTEP_DECL std::string list_of(const configuration& config) {
  std::string all;
  for (const auto& [id, address] : config.addresses) {
    all += (all.empty() ? "" : ", ") + std::to_string(id) + "=" + address;
  }
  return all;
}

namespace detail {

inline constexpr std::uint8_t configuration_version = 1;
inline constexpr std::size_t configuration_fixed_bytes = 8;

/// Returns the sets in the order of their encoding.
inline std::array<const id_set*, 5> sets_of(const configuration& config) noexcept {
  return {&config.voters.incoming, &config.voters.outgoing, &config.learners, &config.learners_next, &config.witnesses};
}

/// Whether a quorum can consist of witnesses only. No node would have the payloads that it commits.
inline bool witnesses_suffice(const configuration& config) noexcept {
  const auto suffice = [&](const majority& half) { return half.common_with(config.witnesses) >= half.quorum(); };
  return suffice(config.voters.incoming) || suffice(config.voters.outgoing);
}

/// Takes `count` ascending ids off the front of `from`. @return false when they are cut short or out of order.
inline bool take_ids(bytes_view& from, std::uint8_t count, id_set& to) {
  if (from.size() < count * sizeof(node_id)) return false;
  for (node_id last = 0; count != 0; --count) {
    const auto id = load_le<node_id>(from.data());
    if (id <= last) return false;
    to.insert(id);
    last = id;
    from = from.subspan(sizeof id);
  }
  return true;
}

/// Takes one address off the front of `from`. @return false when it is cut short or out of order.
inline bool take_address(bytes_view& from, std::map<node_id, std::string>& to) {
  constexpr std::size_t fixed = sizeof(node_id) + 1;
  if (from.size() < fixed) return false;
  const auto id = load_le<node_id>(from.data());
  const std::size_t size = load_le<std::uint8_t>(from.data() + sizeof id);
  if (size > from.size() - fixed) return false;
  if (!to.empty() && id <= to.rbegin()->first) return false;
  to.emplace_hint(to.end(), id, as_text(from.subspan(fixed, size)));
  from = from.subspan(fixed + size);
  return true;
}

}  // namespace detail

LOCKSTEP_DECL std::optional<std::string_view> broken_invariant(const configuration& config) {
  const auto& [incoming, outgoing] = config.voters;
  for (const id_set* const each : detail::sets_of(config)) {
    if (each->contains(0)) return "0 is not a valid node id.";
    if (each->size() > max_set_size) return "A set has more than 255 nodes.";
  }
  if (incoming.empty() && config != configuration()) return "There are no voters.";
  if (config.learners.common_with(incoming) != 0) return "An incoming voter is a learner.";
  if (config.learners.common_with(outgoing) != 0) return "An outgoing voter is a learner already.";
  if (!outgoing.includes(config.learners_next)) return "A future learner is not an outgoing voter.";
  if (config.learners_next.common_with(incoming) != 0) return "A future learner is an incoming voter.";
  if (config.learners_next.common_with(config.witnesses) != 0) return "A witness becomes a learner later.";
  if (config.auto_leave && !config.is_joint()) return "A configuration that is not joint cannot be left.";
  for (const node_id id : config.witnesses) {
    if (!config.voters.contains(id)) return "A witness is not a voter.";
  }
  if (detail::witnesses_suffice(config)) return "A majority may consist of witnesses alone.";
  for (const auto& [id, address] : config.addresses) {
    if (!config.is_member(id)) return "An address belongs to no member.";
    if (address.empty()) return "An address is empty.";
    if (address.size() > max_address_bytes) return "An address is longer than 255 bytes.";
  }
  return std::nullopt;
}

LOCKSTEP_DECL void encode_configuration(byte_buffer& buffer, const configuration& config) {
  assert(!broken_invariant(config));
  const auto sets = detail::sets_of(config);
  std::byte* at = buffer.extend(detail::configuration_fixed_bytes);
  store_le<std::uint8_t>(at++, detail::configuration_version);
  store_le<std::uint8_t>(at++, config.auto_leave ? 1 : 0);
  for (const id_set* const each : sets) store_le<std::uint8_t>(at++, static_cast<std::uint8_t>(each->size()));
  store_le<std::uint8_t>(at, 0);
  for (const id_set* const each : sets) {
    for (const node_id id : *each) store_le<node_id>(buffer.extend(sizeof id), id);
  }
  for (const auto& [id, address] : config.addresses) {
    store_le<node_id>(buffer.extend(sizeof id), id);
    store_le<std::uint8_t>(buffer.extend(1), static_cast<std::uint8_t>(address.size()));
    buffer.append(as_bytes(address));
  }
}

LOCKSTEP_DECL std::optional<configuration> decode_configuration(bytes_view bytes) {
  if (bytes.size() < detail::configuration_fixed_bytes || bytes.size() > max_configuration_bytes) return std::nullopt;
  std::array<std::uint8_t, detail::configuration_fixed_bytes> fixed;
  for (std::size_t i = 0; i < fixed.size(); ++i) fixed[i] = load_le<std::uint8_t>(bytes.data() + i);
  bytes = bytes.subspan(fixed.size());
  if (fixed[0] != detail::configuration_version || fixed[1] > 1 || fixed[7] != 0) return std::nullopt;

  configuration config;
  config.auto_leave = fixed[1] == 1;
  const bool whole =
      detail::take_ids(bytes, fixed[2], config.voters.incoming) &&
      detail::take_ids(bytes, fixed[3], config.voters.outgoing) && detail::take_ids(bytes, fixed[4], config.learners) &&
      detail::take_ids(bytes, fixed[5], config.learners_next) && detail::take_ids(bytes, fixed[6], config.witnesses);
  if (!whole) return std::nullopt;
  while (!bytes.empty()) {
    if (!detail::take_address(bytes, config.addresses)) return std::nullopt;
  }
  if (broken_invariant(config)) return std::nullopt;
  return config;
}

}  // namespace lockstep::replicated
