// A node's scans, from its state, and its changes, from its log.

#include "kit/values.hpp"
#include "prkdb/node/membership.hpp"
#include "prkdb/node/node.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

constexpr duration wait_for_copy = std::chrono::seconds(3);  // a new follower or cluster has one soon

error lost_write(const write_token& of) {
  return {fault::other_history,
          "the write " + of.text() + " was lost with its leader or by a restore, or is of another database"};
}

}  // namespace

bool node::is_in_step() {
  if (!data.is_whole()) return false;
  const std::pair now(role->log().rewinds(), data.generation());
  if (in_step_at_ == now) return true;
  const position at = role->applied();
  if (role->log().position_at(at.index) != at) return false;
  in_step_at_ = now;
  return true;
}

bool node::is_readable() { return running().is_rebuilt() && is_in_step(); }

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
  throw lost_write(write_token::of(at, config.partition));
}

/// A node that has begun empty has none until it has caught up.
bool node::has_copy() {
  if (running().applied().index == 0) return false;
  awaits_first_copy = awaits_first_copy && !sync.has_been_equal && !role->leads();
  return !awaits_first_copy;
}

error node::not_reached(const write_token& wanted) {
  const std::string& id = config.self_node.id;
  if (!is_readable()) return {fault::unavailable, id + " is loading a snapshot"};
  if (!has_copy()) return {fault::unavailable, id + " has no copy of the database yet"};
  return {fault::unavailable,
          fmt::format("{} has not reached {} in time; it is at {}", id, wanted.text(), applied_token().text())};
}

awaitable<void> node::be_fresh(const freshness& wanted) {
  const position at = wanted.after.at(config.partition);
  const membership* const cluster = running().members();
  const bool waits_as_it_joins = cluster != nullptr && at.index != 0 && cluster->own_role() == member_role::joining;
  if (!waits_as_it_joins) require_membership();
  if (wanted.latest) co_await running().barrier();
  const time_point begun = in.now();
  const bool only_lacks_copy = at.index == 0 && !wanted.latest && !has_copy();
  const time_point deadline =
      saturating_add(begun, only_lacks_copy ? std::min(wanted.wait, wait_for_copy) : wanted.wait);
  for (bool may_ask = at.index != 0; !has_reached(at) || (only_lacks_copy && !has_copy());) {
    const bool is_late = in.now() >= deadline;
    // A write of a later epoch gets all its time, since this node may be about to learn of that leader.
    const bool is_overdue = at.epoch <= role->applied().epoch && (role->leads() || sync.fresh_at > begun);
    if (may_ask && (is_late || is_overdue) && is_readable() && has_copy()) {
      may_ask = false;
      const bool is_lost = co_await role->will_never_reach(at);
      if (is_lost) throw lost_write(wanted.after);
    } else if (is_late) {
      throw not_reached(wanted.after);
    } else {
      const time_point next_look = may_ask ? std::min(deadline, in.now() + std::chrono::seconds(1)) : deadline;
      co_await wait_for_change(next_look);
    }
  }
  const std::string& id = config.self_node.id;
  if (!wanted.max_staleness || role->leads()) co_return;
  if (!sync.has_been_equal) throw error(fault::unavailable, id + " has not caught up since its start");
  if (lag() > *wanted.max_staleness)
    throw error(fault::unavailable, id + " lags by " + examples::format_duration(lag()));
}

page node::empty_page() {
  page made;
  made.token = applied_token();
  made.staleness = role->leads() || sync.has_been_equal ? lag() : unknown_staleness;
  made.of = config.partition;
  return made;
}

void node::finish_page(page& of, bool with_history) {
  for (item& each : of.items) {
    if (with_history && each.history.empty())
      each.history = key_history::of(each.value, {}, each.version, role->database()).bytes();
    each.version = data.version_of(each.version);
  }
}

awaitable<page> node::scan(const scan_request& asked) {
  if (!asked.collection.empty()) (void)types.require(asked.collection);
  if (!asked.from.empty() && asked.from == asked.to) check_partition(asked.from);
  co_await be_fresh(asked.fresh);
  page made = read_entries(asked);
  finish_page(made, asked.with_history);
  co_return made;
}

page node::read_entries(const scan_request& asked) {
  page made = empty_page();
  const bool is_lookup = !asked.collection.empty() && !asked.from.empty() && asked.from == asked.to;
  if (is_lookup && asked.limit != 0 && asked.resume.empty() && !asked.with_history) {
    const entry found = data.find(asked.collection, asked.from);
    if (!found.value.empty())
      made.items.push_back({asked.collection, asked.from, std::string(found.value), found.version});
    return made;
  }
  std::string first(first_user_key);
  std::string end = "\xff";
  if (!asked.collection.empty()) {
    first = storage_key(asked.collection, asked.from);
    end = asked.to.empty() ? end_of_collection(asked.collection) : storage_key(asked.collection, asked.to) + '\0';
  }
  first = std::max(first, asked.resume);
  std::size_t bytes = 0;
  const auto all = asked.with_history ? data.view_from(first) : data.values_between(first, end);
  for (std::string_view key, stored; all->next(key, stored) && key < end;) {
    if (made.items.size() >= asked.limit || bytes >= page_bytes) {
      made.has_more = true;
      made.resume = key;
      break;
    }
    made.items.push_back(item::of(key, stored));
    if (asked.with_history) made.items.back().history = entry::of(stored).history;
    bytes += made.items.back().bytes();
  }
  return made;
}

awaitable<page> node::changes(const changes_request& asked) {
  if (!asked.collection.empty()) (void)types.require(asked.collection);
  if (asked.limit == 0) throw error(fault::invalid, "limit: expected a number above 0");
  if (asked.with_history) {
    require_leader();
    const database_settings for_regions{{}, {}, true};
    if (!data.settings().keeps_history) co_await change_settings(for_regions);
  }
  const time_point deadline = saturating_add(in.now(), asked.wait);
  for (freshness since{asked.since, asked.wait};;) {
    co_await be_fresh(since);
    page made = read_changes(asked, since.after.at(config.partition));
    finish_page(made, asked.with_history);
    if (!made.items.empty() || made.has_more || in.now() >= deadline) co_return made;
    since.after = std::move(made.token);
    if (asked.collection.empty()) {
      co_await wait_for_change(deadline);
    } else {
      const position unchanged = co_await wait_for_change_in(asked.collection, deadline);
      if (unchanged.index != 0) since.after.include(write_token::of(unchanged, config.partition));
    }
    since.wait = deadline - in.now();
  }
}

/// Other collections' writes neither wake the reader, nor must it read them.
/// @return a position up to which the collection has not changed; index 0 if none is known.
awaitable<position> node::wait_for_change_in(const std::string& collection, time_point deadline) {
  std::shared_ptr<idle_readers>& listed = idle_readers_[collection];
  if (!listed) listed = std::make_shared<idle_readers>(in);
  const std::shared_ptr<idle_readers> mine = listed;
  const std::uint64_t generation = data.generation();
  const std::error_code ended = co_await mine->woken.wait(deadline);
  const auto found = idle_readers_.find(collection);
  const bool is_listed = found != idle_readers_.end() && found->second == mine;
  if (is_listed && mine.use_count() == 2) idle_readers_.erase(found);
  if (is_cancelled(ended)) throw std::system_error(ended);
  if (generation != data.generation() || !is_readable()) co_return position();
  co_return is_listed ? role->applied() : mine->before_change.value_or(position());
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
