#include "prkdb/core/state.hpp"

#include "prkdb/core/error.hpp"
#include "prkdb/core/keys.hpp"
#include "prkdb/core/snapshot.hpp"

namespace lockstep::prkdb {
namespace {

// Raft's mark sorts first, then the summary, and the indexes of rejected records next.
std::string mark_key() { return {}; }
std::string rejection_key(index_t index) { return storage_key(internal_collection, std::to_string(index)); }
std::string summary_key() { return storage_key(internal_collection, {}); }

std::string count_key(std::string_view name) {
  return storage_key(internal_collection, "changes " + std::string(name));
}
constexpr std::string_view era_prefix = "era ";  // it sorts after the counts, and before the other internal entries

// The summary is stored with each record, so it must stay small.
constexpr std::size_t most_recent_counts = 8;

std::string stored_entry(const mutation& by, index_t version) {
  if (by.value.empty() && by.history.empty()) return {};
  std::array<std::byte, 12> head{};
  store_le(head.data(), version);
  store_le(head.data() + 8, static_cast<std::uint32_t>(by.history.size()));
  std::string made;
  made.reserve(head.size() + by.history.size() + by.value.size());
  made.append(as_text(head)).append(by.history).append(by.value);
  return made;
}

void count_changes(const std::vector<mutation>& all, counts& in) {
  for (const mutation& each : all) {
    if (each.collection == internal_collection) continue;
    const auto found = in.find(each.collection);
    ++(found != in.end() ? found->second : in[std::string(each.collection)]);
  }
}

}  // namespace

state::state(std::unique_ptr<engine> in) : engine_(std::move(in)) {
  const std::string_view kept = engine_->get(summary_key());
  if (kept.empty()) {
    engine_->clear();  // a crash may have interrupted restore()
    return;
  }
  summary_ = from_bytes<state_summary>(kept);
  recent_ = summary_.changes;
  const auto all = engine_->values_between(count_key(""), count_key("\xff"));
  for (std::string_view key, count; all->next(key, count);)
    summary_.changes.emplace(key.substr(count_key("").size()), from_bytes<std::uint64_t>(count));
  read_internal_entries();
}

/// Counts `all`. The summary changes only if the engine takes the commit.
template <class Change>
void state::commit_with(Change change, const std::vector<mutation>& all) {
  if (engine_->outlives_process()) {
    state_summary next{summary_.at, summary_.leaders, recent_};
    change(next);
    for (const mutation& each : all) {
      if (const auto found = summary_.changes.find(each.collection); found != summary_.changes.end())
        next.changes.insert(*found);
    }
    count_changes(all, next.changes);
    if (next.changes.size() > most_recent_counts) {
      for (const auto& [name, count] : std::exchange(next.changes, {})) engine_->put(count_key(name), to_bytes(count));
    }
    engine_->put(summary_key(), to_bytes(next));
    engine_->commit();
    recent_ = std::move(next.changes);
  }
  change(summary_);
  count_changes(all, summary_.changes);
}

void state::read_internal_entries() {
  settings_ = {};
  eras_ = {};
  ++settings_revision_;
  const auto all = engine_->values_between(storage_key(internal_collection, era_prefix), std::string(first_user_key));
  for (std::string_view key, stored; all->next(key, stored);)
    note_internal(split_storage_key(key).second, entry::of(stored));
}

void state::note_internal(std::string_view key, const entry& written) {
  const bool kept_history = settings_.keeps_history;
  if (key.starts_with(era_prefix)) {
    eras_.first_versions[written.version] = read_value<index_t>(as_bytes(written.value)).value_or(0);
  } else if (key == settings_key) {
    settings_ = read_value<database_settings>(as_bytes(written.value)).value_or(settings_);
    settings_.keeps_history = settings_.keeps_history || kept_history;
    ++settings_revision_;
  } else if (key.starts_with("region ")) {  // how far a region is merged; version 0.2.0 stores no settings
    settings_.keeps_history = true;
  }
}

void state::append_era(byte_buffer& record, index_t first_version) {
  const std::string key = std::string(era_prefix) + std::to_string(first_version);
  append_mutation(record, {internal_collection, key, to_bytes(first_version), {}, {}});
}

entry state::find(std::string_view collection, std::string_view key) {
  return entry::of(engine_->get(storage_key(collection, key)));
}

void state::apply(const replicated::entry& next, byte_buffer& result) {
  given_ = next.at.index;
  if (next.at.index <= at().index) return result.append(as_bytes(was_rejected(next.at.index) ? "!" : ""));
  const std::vector<mutation>& all = reader_.read(next.payload);
  const auto fails = [this](const mutation& each) {
    return each.if_version && find(each.collection, each.key).version != *each.if_version;
  };
  if (std::any_of(all.begin(), all.end(), fails)) {
    engine_->put(rejection_key(next.at.index), "!");
    commit_with([&](state_summary& now) { now.at = next.at; });
    return result.append(as_bytes("!"));
  }
  for (const mutation& each : all)
    engine_->put(storage_key(each.collection, each.key), stored_entry(each, next.at.index));
  const position before = at();
  commit_with([&](state_summary& now) { now.at = next.at; }, all);
  if (next.at.index > counted_after) count_changes(all, counted);
  for (const mutation& each : all) {
    if (each.collection == internal_collection) {
      note_internal(each.key, {next.at.index, {}, each.value});
    } else {
      on_change(each.collection, before);
    }
  }
}

void state::begin_epoch(const position& at, const claim& by) {
  commit_with([&](state_summary& now) {
    now.at = at;
    now.leaders.latest = by;
    now.leaders.epochs.push_back(at);
  });
}

bool state::was_rejected(index_t index) { return !engine_->get(rejection_key(index)).empty(); }

void state::forget_rejections(index_t before) {
  std::vector<std::string> keys;
  auto all = engine_->values_between(rejection_key(0), rejection_key(before));
  for (std::string_view key, value; all->next(key, value);) keys.emplace_back(key);
  all.reset();
  for (std::string& each : keys) engine_->put(std::move(each), {});
  if (!keys.empty()) engine_->commit();
}

awaitable<void> state::snapshot(replicated::snapshot_sink& to) {
  const auto all = engine_->view_from(summary_key() + '\0');
  const std::string head = std::string(snapshot_magic) + to_bytes(summary_);
  engine_->flush();
  co_await write_block(to, as_bytes(head));
  co_await write_entries(*all, to);
}

awaitable<void> state::digest(replicated::snapshot_sink& to) {
  if (given_ != at().index) throw error(fault::unavailable, "the engine is ahead of the log");
  const auto all = engine_->view_from(first_user_key);
  co_await write_entries(*all, to);
}

awaitable<void> state::write_entries(engine::view& all, replicated::snapshot_sink& to) {
  const std::string of_counts = count_key("");
  byte_buffer block;
  do {
    block.clear();
    for (std::string_view key, value; block.size() < (64 << 10) && all.next(key, value);) {
      if (!key.starts_with(of_counts)) field_writer(block).text(key).text(value);
    }
    co_await write_block(to, block.view());
  } while (!block.empty());
}

awaitable<void> state::restore(replicated::snapshot_source& from) {
  const state_summary restored = co_await read_summary(from);
  if (is_whole_ && restored.at.index <= at().index) co_return;
  clear();
  is_whole_ = false;
  byte_buffer block;
  do {
    co_await read_block(from, block);
    for (field_reader entries(block.view()); entries.good() && entries.left() != 0;) {
      std::string key(entries.text());
      engine_->put(std::move(key), std::string(entries.text()));
    }
    engine_->commit();
  } while (!block.empty());
  commit_with([&](state_summary& now) { now = restored; });
  read_internal_entries();
  is_whole_ = true;
  on_change({}, {});
}

std::optional<std::string> state::stored() {
  if (!engine_->outlives_process()) return std::nullopt;
  return std::string(engine_->get(mark_key()));
}

// Each record has its own commit, because the next one reads it. The mark may therefore lag, and apply() skips the
// rest.
void state::commit(std::string_view mark) {
  engine_->put(mark_key(), std::string(mark));
  engine_->commit();
}

void state::clear() {
  engine_->clear();
  summary_ = {};
  recent_.clear();
  read_internal_entries();
  is_whole_ = true;
  ++generation_;
  on_change({}, {});
}

}  // namespace lockstep::prkdb
