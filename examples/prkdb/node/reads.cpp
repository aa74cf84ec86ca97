// A node's scans, from its state, and its changes, from its log.

#include "common/values.hpp"
#include "prkdb/node/membership.hpp"
#include "prkdb/node/node.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {

bool node::is_in_step() {
  if (!data.is_whole()) return false;
  const std::pair now(role->log().rewinds(), data.generation());
  if (in_step_at_ == now) return true;
  const position at = role->applied();
  if (role->log().position_at(at.index) != at) return false;
  in_step_at_ = now;
  return true;
}

bool node::is_readable() { return running().applied().index >= readable_from && is_in_step(); }

/// @throws error: other_history when it never will.
bool node::has_reached(const position& at) {
  if (!is_readable()) return false;
  const position applied = role->applied();
  if (at.index == 0 || at == applied) return true;
  if (at.epoch > applied.epoch || (at.epoch == applied.epoch && at.index > applied.index)) return false;
  if (at.index <= applied.index) {
    const std::optional<position> own = role->log().position_at(at.index);
    if (own ? *own == at : !data.summary().leaders.contradicts(at)) return true;
  }
  throw error(fault::other_history, "the write " + write_token::of(at, config.partition).text() +
                                        " was lost with its leader, or is of another database");
}

awaitable<void> node::be_fresh(const freshness& wanted) {
  const position at = wanted.after.at(config.partition);
  const membership* const cluster = running().members();
  const bool waits_as_it_joins = cluster != nullptr && at.index != 0 && cluster->own_role() == member_role::joining;
  if (!waits_as_it_joins) require_membership();
  if (wanted.latest) co_await running().barrier();
  const time_point deadline = saturating_add(in.now(), wanted.wait);
  const std::string& id = config.self_node.id;
  while (!has_reached(at)) {
    if (in.now() >= deadline) {
      if (!is_readable()) throw error(fault::unavailable, id + " is loading a snapshot");
      throw error(fault::unavailable, fmt::format("{} has not reached {} in time; it is at {}", id, wanted.after.text(),
                                                  applied_token().text()));
    }
    co_await wait_for_change(deadline);
  }
  if (!wanted.max_staleness || role->leads()) co_return;
  if (!sync.has_been_equal) throw error(fault::unavailable, id + " has not caught up since its start");
  if (lag() > *wanted.max_staleness)
    throw error(fault::unavailable, id + " lags by " + examples::format_duration(lag()));
}

page node::empty_page() {
  page made;
  made.token = applied_token();
  made.staleness = lag();
  made.of = config.partition;
  return made;
}

void node::complete_histories(page& of) {
  for (item& each : of.items) {
    if (each.history.empty()) each.history = key_history::of(each.value, {}, each.version, role->database()).bytes();
  }
}

awaitable<page> node::scan(const scan_request& asked) {
  if (!asked.collection.empty()) (void)types.require(asked.collection);
  if (!asked.from.empty() && asked.from == asked.to) check_partition(asked.from);
  co_await be_fresh(asked.fresh);
  page made = read_entries(asked);
  if (asked.with_history) complete_histories(made);
  co_return made;
}

page node::read_entries(const scan_request& asked) {
  std::string first(first_user_key);
  std::string end = "\xff";
  if (!asked.collection.empty()) {
    first = storage_key(asked.collection, asked.from);
    end = asked.to.empty() ? end_of_collection(asked.collection) : storage_key(asked.collection, asked.to) + '\0';
  }
  page made = empty_page();
  std::size_t bytes = 0;
  const auto all = data.view_from(std::max(first, asked.resume));
  for (std::string_view key, stored; all->next(key, stored) && key < end;) {
    const entry found = entry::of(stored);
    if (found.value.empty() && !asked.with_history) continue;
    if (made.items.size() >= asked.limit || bytes >= page_bytes) {
      made.has_more = true;
      made.resume = key;
      break;
    }
    made.items.push_back(item::of(key, stored));
    if (asked.with_history) made.items.back().history = found.history;
    bytes += made.items.back().bytes();
  }
  return made;
}

awaitable<page> node::changes(const changes_request& asked) {
  if (!asked.collection.empty()) (void)types.require(asked.collection);
  if (asked.limit == 0) throw error(fault::invalid, "limit: expected a number above 0");
  if (asked.with_history) {
    // A follower may be cut off. Only the leader knows that a later token will never come: its region was restored.
    require_leader();
    if (asked.since.at(config.partition).index > role->applied().index) co_await role->barrier();
    if (!has_reached(asked.since.at(config.partition)))
      throw error(fault::other_history, "the token is ahead of the leader");
  }
  const time_point deadline = saturating_add(in.now(), asked.wait);
  for (freshness since{asked.since, asked.wait};;) {
    co_await be_fresh(since);
    page made = read_changes(asked, since.after.at(config.partition));
    if (asked.with_history) complete_histories(made);
    if (!made.items.empty() || made.has_more || in.now() >= deadline) co_return made;
    since.after = std::move(made.token);
    co_await wait_for_change(deadline);
    since.wait = deadline - in.now();
  }
}

page node::read_changes(const changes_request& asked, position after) {
  change_log& log = role->log();
  const auto token_of = [this](const position& at) { return write_token::of(at, config.partition); };
  if (after.index < log.base().index) {
    throw error(fault::gone,
                fmt::format("the changes after {} are no longer kept, only those after {}; start from a snapshot",
                            token_of(after).text(), token_of(log.base()).text()));
  }
  page made = empty_page();
  const index_t last = role->applied().index;
  change_log::read_place place;
  place.next = after.index + 1;
  mutation_reader reader;
  std::size_t bytes = 0;
  while (after.index < last && made.items.size() < asked.limit && bytes < page_bytes) {
    const record_batch one = log.read(place, 1, visibility::staged);
    const record next = verified_record(log, one.bytes(), after);
    const position before = std::exchange(after, next.position());
    if (next.kind != data_record) continue;
    const std::vector<mutation>& all = reader.read(role->payload_of(next));
    const auto has_condition = [](const mutation& each) { return each.if_version.has_value(); };
    if (std::any_of(all.begin(), all.end(), has_condition) && data.was_rejected(next.index)) continue;
    for (const mutation& each : all) {
      bytes += each.key.size() + each.value.size() + each.history.size();
      if (each.collection == internal_collection || (!asked.collection.empty() && each.collection != asked.collection))
        continue;
      made.items.push_back({std::string(each.collection), std::string(each.key), std::string(each.value), next.index,
                            std::string(asked.with_history ? each.history : ""), token_of(before)});
    }
    if (!made.items.empty() && made.items.back().version == next.index) made.items.back().token = token_of(after);
  }
  made.token = token_of(after);
  made.has_more = after.index < last;
  return made;
}

}  // namespace lockstep::prkdb
