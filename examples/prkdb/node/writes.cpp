// A leader's writes. One that depends on a stored entry is planned from the applied state, and carries the entry's
// version as its condition. If another write has come between, each node rejects the record, and it is planned again.

#include "prkdb/node/node.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/flow/admission_queue.hpp>

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

std::string_view value_of(const write_op& one) { return one.value ? std::string_view(*one.value) : std::string_view(); }

std::vector<std::string> keys_of(const write_batch& batch) {
  std::vector<std::string> keys;
  for (const write_op& each : batch) keys.push_back(storage_key(each.collection, each.key));
  std::sort(keys.begin(), keys.end());
  if (std::adjacent_find(keys.begin(), keys.end()) != keys.end())
    throw error(fault::invalid, "the batch has a key twice");
  return keys;
}

std::string packed(const byte_buffer& record, const database_settings& settings) {
  if (record.size() > max_record_bytes) throw error(fault::too_large, "the batch is longer than 32 MiB");
  return pack(as_text(record.view()), settings.keeps_history);
}

}  // namespace

/// Its function is null if the database's strategy is custom, and this node's is not.
strategy node::strategy_of(std::string_view collection) const {
  strategy made{data.settings().rule_of(collection)};
  const collection_type* const type = made.by == strategy::rule::custom ? types.find(collection) : nullptr;
  if (type != nullptr) made.choose = type->conflicts.choose;
  return made;
}

bool node::keeps_history(std::string_view collection) const {
  return data.settings().keeps_history || data.settings().rule_of(collection) != strategy::rule::keep_leader;
}

void node::measure_room() {
  unmeasured_bytes_ = 0;
  lacks_room_ = in.free_space(directory / "rocksdb").value_or(UINT64_MAX) < data.room_needed();
}

awaitable<void> node::keep_room() {
  while (kept.uses_rocksdb) {
    measure_room();
    if (in.free_space(directory / "rocksdb").value_or(UINT64_MAX) / 2 < data.room_needed()) data.compact();
    co_await sleep_for(in, std::chrono::seconds(1));
  }
}

/// A removal needs none. Without the reserve, RocksDB could never free its space.
void node::require_room(std::size_t bytes) {
  if (!kept.uses_rocksdb || bytes == 0) return;
  unmeasured_bytes_ += bytes;
  if (lacks_room_ || unmeasured_bytes_ >= (256 << 10)) measure_room();
  static_assert(std::string_view(no_room_text).find(lockstep::detail::wire_text::disk_full) != std::string_view::npos);
  if (lacks_room_) throw error(fault::unavailable, no_room_text);
}

/// @return whether the batch depends on what is stored.
bool node::check(const write_batch& batch) {
  if (batch.empty()) throw error(fault::invalid, "the batch is empty");
  if (batch.size() > max_batch_changes) throw error(fault::too_large, "the batch has more than 4,096 changes");
  bool depends = batch.size() > 1;
  for (const write_op& each : batch) {
    const collection_type& type = types.require(each.collection);
    check_key(each.key);
    check_partition(each.key);
    if (each.value) check_document(*each.value);
    if (type.check) type.check(each.key, each.value ? json::parse(*each.value) : json::object());
    require_room(value_of(each).size());
    depends = depends || each.if_version || !each.keeps_fields_in.empty();
  }
  return depends;
}

awaitable<write_token> node::write(const write_batch& batch, writer by) {
  require_leader();
  const bool depends = check(batch);
  if (!is_prepared()) co_await prepare();
  std::optional<position> at;
  if (depends || keeps_history(batch[0].collection)) {
    const std::vector<std::string> keys = keys_of(batch);
    const planner plan = [&](byte_buffer& record) {
      for (const write_op& each : batch) plan_write(each, record);
    };
    at = co_await commit_in_turn(keys, plan, by);
  } else {
    byte_buffer record(256);
    append_mutation(record, {batch[0].collection, batch[0].key, value_of(batch[0]), {}, {}});
    at = co_await commit(record, by);
  }
  co_return write_token::of(*at, config.partition);
}

awaitable<void> node::write_many(std::span<const bytes_view> requests, replicated::batch_answers& answers, writer by) {
  require_leader();
  std::vector<std::string> records, held;
  try {
    byte_buffer record;
    for (const bytes_view each : requests) {
      record.clear();
      if (!is_prepared() || !plan_at_once(from_bytes<write_batch>(as_text(each)), record, held)) break;
      records.push_back(packed(record, data.settings()));
    }
  } catch (const std::exception&) {
    // write() throws it again.
  }
  std::vector<bytes_view> views;
  for (const std::string& each : records) views.push_back(as_bytes(each));
  first_failure failure;
  co_await failure.of(role->commit_many(views, answers, by));
  free_keys(held);
  failure.rethrow();
}

/// @param held  gets the keys that this makes busy. @return false: the batch must wait for its turn.
bool node::plan_at_once(const write_batch& batch, byte_buffer& record, std::vector<std::string>& held) {
  if (!check(batch) && !keeps_history(batch[0].collection)) {
    append_mutation(record, {batch[0].collection, batch[0].key, value_of(batch[0]), {}, {}});
    return true;
  }
  const std::vector<std::string> keys = keys_of(batch);
  if (is_any_busy(keys)) return false;
  for (const write_op& each : batch) plan_write(each, record);
  busy_keys_.insert(keys.begin(), keys.end());
  held.insert(held.end(), keys.begin(), keys.end());
  return true;
}

awaitable<void> node::write_internal(std::string key, std::string value) {
  byte_buffer record;
  append_mutation(record, {internal_collection, key, value, {}, {}});
  (void)co_await commit(record);
}

void node::plan_write(const write_op& one, byte_buffer& record) {
  const entry old = data.find(one.collection, one.key);
  const index_t version = old.value.empty() ? 0 : data.version_of(old.version);
  if (one.if_version && *one.if_version != version) {
    throw error(fault::version_mismatch,
                fmt::format("{} {} {}", one.collection, one.key.substr(0, 200),
                            version == 0 ? "does not exist" : fmt::format("exists with version {}", version)));
  }
  std::string value(value_of(one));
  if (one.value && version != 0 && !one.keeps_fields_in.empty()) {
    value = keep_unknown_fields(old.value, value, one.keeps_fields_in);
    check_document(value);
  }
  std::string history;
  if (keeps_history(one.collection) || !old.history.empty()) {
    key_history past = key_history::of(old.value, old.history, old.version, role->database());
    const auto now = static_cast<std::uint64_t>(std::max<std::int64_t>(in.wall_now().time_since_epoch().count(), 1));
    const claim& leader = data.summary().leaders.latest;  // none in a cluster, which loses no write
    past.write({now, fmt::format("{:x}/{}/{}", role->database(), leader.epoch, leader.leader), value, {}}, old.value,
               strategy_of(one.collection));
    history = past.bytes();
  }
  append_mutation(record, {one.collection, one.key, value, history, old.version});
}

awaitable<void> node::merge(const std::vector<item>& theirs, const database_settings* their_settings) {
  if (!theirs.empty()) co_await prepare();
  std::map<std::string, key_history> histories;
  for (const item& each : theirs) {
    check_name("collection", each.collection);
    check_key(each.key);
    check_partition(each.key);
    require_room(each.value.size());
    histories[storage_key(each.collection, each.key)].merge(key_history::of(each.value, each.history, 0, 0));
  }
  std::vector<std::string> keys;
  for (const auto& [key, history] : histories) keys.push_back(key);
  std::size_t taken = 0;
  std::uint64_t conflicts = 0;
  const planner plan = [&](byte_buffer& record) {
    conflicts = 0;
    for (taken = 0; taken < std::min(keys.size(), max_batch_changes) && record.size() < page_bytes; ++taken) {
      conflicts += plan_merge(keys[taken], histories[keys[taken]], their_settings, record) ? 1 : 0;
    }
  };
  while (!keys.empty()) {
    (void)co_await commit_in_turn(keys, plan);
    counted.conflicts += conflicts;
    keys.erase(keys.begin(), keys.begin() + static_cast<std::ptrdiff_t>(taken));
  }
}

/// @return whether it has met a concurrent write.
bool node::plan_merge(std::string_view stored_key, const key_history& theirs, const database_settings* their_settings,
                      byte_buffer& record) {
  const auto [collection, key] = split_storage_key(stored_key);
  const entry old = data.find(collection, key);
  key_history past = key_history::of(old.value, old.history, old.version, role->database());
  if (!past.merge(theirs)) return false;
  const strategy by = strategy_of(collection);
  if (past.concurrent.size() > 1) {
    std::string why = their_settings != nullptr ? data.settings().dispute(*their_settings, collection) : "";
    if (by.by == strategy::rule::custom && !by.choose)
      why = "collection " + collection + " has a custom strategy, and this node lacks its function";
    if (!why.empty()) throw error(fault::refused, why + "; merging has stopped at a conflict");
  }
  std::string value;
  try {
    value = past.resolve(by);
  } catch (const std::exception& why) {
    warn(fmt::format("{} {}: the conflict strategy has failed, so the last write wins: {}", collection, key,
                     why.what()));
    value = past.resolve(last_write());
  }
  if (!value.empty()) check_document(value);
  append_mutation(record, {collection, key, value, past.bytes(), old.version});
  return past.concurrent.size() > 1;
}

/// @param record  is packed in place.
awaitable<std::optional<position>> node::commit(byte_buffer& record, writer by) {
  const std::string bytes = packed(record, data.settings());
  record.clear();
  record.append(as_bytes(bytes));
  return running().commit(record.view(), by);
}

awaitable<position> node::commit_planned(const planner& plan, writer by) {
  const time_point deadline = request_deadline();
  constexpr int least_attempts = 4;  // on a slow link, one may take all the time
  bool is_confirmed = false;
  for (int attempt = 0; attempt < least_attempts || in.now() < deadline; ++attempt) {
    require_leader();
    byte_buffer record;
    bool is_refused = false;
    try {
      plan(record);
    } catch (const error& why) {
      if (why.kind() != fault::version_mismatch || is_confirmed) throw;
      is_refused = true;
    }
    if (is_refused) {  // only by a state that is known to be the latest
      co_await role->barrier();
      is_confirmed = true;
      continue;
    }
    if (record.empty()) co_return role->applied();
    const std::optional<position> at = co_await commit(record, by);
    if (at) co_return *at;
  }
  throw error(fault::unavailable, "other writes keep changing the key; nothing was written");
}

/// Writes to one key take turns, so that they do not fill the log with rejected records.
awaitable<position> node::commit_in_turn(const std::vector<std::string>& keys, const planner& plan, writer by) {
  for (const time_point began = in.now(); is_any_busy(keys);) {
    (void)co_await keys_freed_.wait();
    if (in.now() - began > (by.deadline - began) / 4 * 3) throw error(fault::unavailable, overloaded_text);
  }
  busy_keys_.insert(keys.begin(), keys.end());
  position at;
  std::exception_ptr failure;
  try {
    at = co_await commit_planned(plan, by);
  } catch (...) {  // not in a destructor: a simulated crash may destroy the node before this frame
    failure = std::current_exception();
  }
  free_keys(keys);
  if (failure) std::rethrow_exception(failure);
  co_return at;
}

bool node::is_any_busy(const std::vector<std::string>& keys) const {
  return std::any_of(keys.begin(), keys.end(), [this](const std::string& key) { return busy_keys_.contains(key); });
}

void node::free_keys(const std::vector<std::string>& keys) {
  for (const std::string& each : keys) busy_keys_.erase(each);
  if (!keys.empty()) keys_freed_.notify_all();
}

}  // namespace lockstep::prkdb
