// What a leader logs before its first write: the settings that its configuration adds, and a new era of versions.

#include "prkdb/node/node.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {

database_settings node::wanted_settings() const {
  return data.settings().with(types, config.regions, data.summary().changes);
}

awaitable<void> node::store_settings() {
  const database_settings no_changes;
  if (!has_stored_settings()) co_await change_settings(no_changes);
}

awaitable<void> node::prepare() {
  co_await store_settings();
  if (!needs_era) co_return;
  const planner plan = [this](byte_buffer& record) {
    if (needs_era) state::append_era(record, first_version_of_era());
  };
  co_await commit_own("era", plan);
  needs_era = false;
}

// Microseconds since 1970: they differ between two restores of one backup, and JavaScript's numbers hold them. The
// margin is for records that are not applied yet.
std::uint64_t node::first_version_of_era() {
  constexpr std::uint64_t margin = 1'000'000;
  const auto now = static_cast<std::uint64_t>(
      std::max<std::int64_t>(in.wall_now().time_since_epoch() / std::chrono::microseconds(1), 0));
  return std::max(now, data.version_of(role->applied().index) + margin) + in.random() % margin;
}

awaitable<void> node::change_settings(const database_settings& changes) {
  require_leader();
  changes.check();
  for (const replica_node& each : config.regions) {
    const auto found = changes.regions.find(each.id);
    if (found == changes.regions.end() || found->second.empty() || found->second == each.address) continue;
    throw error(fault::refused, fmt::format("{} was started with another address of region {}; change it there",
                                            config.self_node.id, each.id));
  }
  if (!role->is_current()) co_await role->barrier();
  const planner plan = [&](byte_buffer& record) {
    database_settings wanted = wanted_settings();
    wanted.change(changes);
    if (wanted == data.settings()) return;
    const index_t version = data.find(internal_collection, state::settings_key).version;
    append_mutation(record, {internal_collection, state::settings_key, to_bytes(wanted), {}, version});
  };
  co_await commit_own(state::settings_key, plan);
  if (wanted_settings() == data.settings()) prepared_for_ = inputs_of_settings();
}

/// The caller's own write has not begun, so its outcome is known.
awaitable<void> node::commit_own(std::string_view key, const planner& plan) {
  const std::vector<std::string> keys(1, storage_key(internal_collection, key));
  try {
    (void)co_await commit_in_turn(keys, plan);
  } catch (const error& why) {
    if (why.kind() != fault::outcome_unknown) throw;
    throw error(fault::unavailable, "no quorum or follower has acknowledged the leader's settings");
  }
}

}  // namespace lockstep::prkdb
