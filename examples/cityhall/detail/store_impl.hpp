// Opening a store, applying records and writing snapshots. See cityhall/store.hpp.
#pragma once

#include "cityhall/store.hpp"

namespace lockstep::cityhall {

namespace detail {

/// Advice for the operator. The program never repairs damage by guessing.
inline constexpr const char* damage_advice =
    "; nothing was deleted. Start it again while the other nodes run, which repair it. "
    "If a leader still fails, start it on a copy of a replica's directory, or on a backup";

inline std::string describe_damage(const recovery_report& report) {
  std::string text = "corrupt from record " + std::to_string(report.first_bad);
  if (report.last_bad > report.first_bad) text += " to " + std::to_string(report.last_bad);
  if (!report.file.empty()) text += " (" + report.file + ", offset " + std::to_string(report.offset) + ")";
  return text + ": " + report.reason;
}

/// Creates the directory and its parents, and makes each durable (D2). Syncs an existing directory too, because the
/// process that created it may have crashed before the sync.
template <environment Env>
awaitable<void> create_directories(Env& env, std::string directory) {
  std::error_code ec;
  env.create_directory(directory, ec);
  const std::string parent = file_paths::parent(directory);
  if (ec == std::errc::no_such_file_or_directory && parent != directory) {
    co_await create_directories(env, parent);
    env.create_directory(directory, ec);
  }
  if (!ec) ec = co_await env.sync_directory(parent, sync_on::disk_thread);
  if (ec) throw std::system_error(ec, "cannot create data directory " + directory);
}

template <environment Env>
history_id read_history(Env& env, const std::string& path) {
  std::error_code ec;
  const typename Env::file from = env.open(path, open_mode::read, ec);
  std::array<std::byte, 16> digits;
  if (ec || from.pread(0, digits, ec) != digits.size() || ec) return 0;
  const std::string_view text = as_text(digits);
  history_id found = 0;
  const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), found, 16);
  return failure == std::errc() && end == text.data() + text.size() ? found : 0;
}

}  // namespace detail

template <environment Env>
awaitable<std::unique_ptr<basic_store<Env>>> basic_store<Env>::open(Env& env, std::string directory,
                                                                    store_options options) {
  auto store = std::make_unique<basic_store>(env, directory, options);
  co_await detail::create_directories(env, directory);
  std::error_code ec;
  store->lock_ = env.lock(file_paths::join(directory, file_paths::lock), ec);
  if (ec == errc::log_locked) throw store_locked(directory, store->lock_.holder_pid());
  if (ec) throw std::system_error(ec, "cannot lock data directory " + directory);

  store->snapshots_.remove_leftovers();
  store->history_ = detail::read_history(env, history_path(directory));
  if (options.mend) {
    const open_attempt attempt = [&store] { return store->try_load(); };
    const std::uint64_t repairs = co_await options.mend(attempt);
    store->repairs_ = repairs;
  } else {
    co_await store->load();
  }
  store->scrubber_.emplace(env, *store->log_, store->scrubbing());
  co_return store;
}

/// See open_attempt.
template <environment Env>
awaitable<std::exception_ptr> basic_store<Env>::try_load() {
  std::exception_ptr damage;
  try {
    co_await load();
    co_return nullptr;
  } catch (const store_corrupt&) {
    damage = std::current_exception();
  } catch (const std::system_error& error) {
    if (error.code() != errc::corrupt) throw;
    damage = std::current_exception();
  }
  if (log_) co_await log_->close();
  log_.reset();
  co_return damage;
}

template <environment Env>
awaitable<void> basic_store<Env>::load() {
  auto opened = co_await basic_append_log<Env>::open(env_, log_path(directory_), options_.log);
  recovery_ = opened.report;
  if (!opened.log) {
    throw store_corrupt("the log in " + log_path(directory_) + " is " + detail::describe_damage(opened.report) +
                        detail::damage_advice);
  }
  log_ = std::move(opened.log);
  co_await finish_installation();
  while (!rebuild()) co_await start_over();
  apply_new();
}

/// Resets the log if a crash came between the installation of a snapshot and that reset.
template <environment Env>
awaitable<void> basic_store<Env>::finish_installation() {
  const auto mapped = snapshots_.map();
  const auto seen = mapped ? peek_snapshot_summary(mapped->bytes()) : std::nullopt;
  if (!seen || seen->at.index <= log_->last().index) co_return;
  if (!read_snapshot_summary(mapped->bytes())) {
    throw store_corrupt(snapshots_.path() + " is damaged" + detail::damage_advice);
  }
  co_await log_->reset(seen->at);
}

template <environment Env>
void basic_store<Env>::load_snapshot() {
  state_ = kv_state();
  snapshot_ = position{};
  const auto mapped = snapshots_.map();
  if (!mapped) return;
  std::optional<kv_state> found = decode_snapshot(mapped->bytes());
  passed_over_snapshot_ = !found;
  if (found) {
    state_ = std::move(*found);
    snapshot_ = state_.at();
    return;
  }
  const auto seen = peek_snapshot_summary(mapped->bytes());
  if (!seen || !log_replaces(*seen)) {
    throw store_corrupt(snapshots_.path() + " is damaged" + detail::damage_advice);
  }
}

/// Reloads the state from the snapshot, at the start and after the log was truncated or reset.
/// @return false if the log neither continues the snapshot nor begins with the first record.
template <environment Env>
bool basic_store<Env>::rebuild() {
  watches_.wake_all();
  rewinds_ = log_->rewinds();
  rewind_pending_ = false;
  load_snapshot();
  const bool continues = log_->position_at(state_.at().index) == state_.at();
  if (!continues) {
    state_ = kv_state();
    snapshot_ = position{};
  }
  place_ = typename basic_append_log<Env>::read_place();
  place_.next = state_.at().index + 1;
  snapshot_applied_bytes_ = applied_bytes_;
  applied_.notify_all();
  return continues || log_->base().index == 0;
}

/// Drops all data. The snapshot is removed first, so that a node that crashes in between starts over again.
template <environment Env>
awaitable<void> basic_store<Env>::start_over() {
  if (!options_.start_over) {
    throw store_corrupt("the log in " + directory_ + " begins after index " + std::to_string(log_->base().index) +
                        ", and no snapshot covers the earlier records" + detail::damage_advice);
  }
  const std::error_code ec = co_await snapshots_.remove();
  if (ec) throw std::system_error(ec, "cannot remove " + snapshots_.path());
  co_await log_->reset(position{});
}

template <environment Env>
void basic_store<Env>::apply_new() {
  const auto before_change = [this](std::string_view key, const std::string* value) {
    if (frozen_) frozen_->before_change(key, value);
    watches_.wake(key);
  };
  for (;;) {
    applying_ = log_mark(state_.at(), rewinds_);
    applying_.place = place_;
    const record_batch records = log_->read(place_, std::size_t{1} << 20);
    if (records.empty()) return;
    applied_bytes_ += records.bytes().size();
    for (const record each : records) {
      const apply_verdict verdict = state_.apply(each, before_change);
      if (verdict != apply_verdict::ok) {
        throw store_corrupt("record " + std::to_string(each.index) + " in " + directory_ + ": " + explain(verdict));
      }
      if (on_applied) on_applied(each);
    }
    applied_.notify_all();
  }
}

/// Writes a snapshot whenever one is due. A failure is not fatal, because the log still has all records.
template <environment Env>
awaitable<void> basic_store<Env>::keep_snapshots() {
  while (!is_closed()) {
    if (!snapshot_is_due()) {
      std::error_code ec;
      if (is_writing_snapshot()) {
        ec = co_await snapshot_gate_.wait_until_empty();
      } else {
        ec = co_await snapshot_due_.wait();  // woken by apply_all() and close()
      }
      if (is_cancelled(ec)) throw std::system_error(ec);
      continue;
    }
    const std::error_code ec = co_await replace_snapshot();
    if (is_cancelled(ec)) continue;
    if (ec != std::exchange(snapshot_failure_, ec) && on_snapshot_failure) on_snapshot_failure();
    if (!ec) continue;
    retry_.expires_after(options_.snapshot_retry_after);
    if (!is_closed()) (void)co_await retry_.wait();
  }
}

/// @return the file system's error; operation_aborted if the snapshot was discarded or the store is closing.
template <environment Env>
awaitable<std::error_code> basic_store<Env>::replace_snapshot() {
  retention limits;
  limits.max_bytes = options_.retain_bytes;
  const position at = state_.at();
  const std::uint64_t discards = discards_;
  const std::uint64_t applied_bytes = applied_bytes_;
  {
    const snapshot_lock locked(*this);
    const history_id history = kin().history;
    frozen_.emplace(state_);
    const auto wanted = [this, discards] { return discards == discards_ && !is_closed(); };
    std::error_code ec = co_await snapshots_.write(*frozen_, wanted);
    if (ec) co_return ec;
    try {
      co_await remember_history(history);  // compaction may drop its first record
    } catch (const std::system_error& error) {
      ec = error.code();
    }
    if (!ec && !wanted()) ec = asio::error::operation_aborted;
    if (ec) {
      snapshots_.remove_leftovers();
      co_return ec;
    }
    // Not publish_file(): discard_snapshot_after() must see the new snapshot_ while the directory is being synced.
    ec = snapshots_.publish();
    if (ec) co_return ec;
    snapshot_ = at;
    if (std::exchange(is_snapshot_damaged_, false)) ++repairs_;
    needs_snapshot_ = false;
    snapshot_applied_bytes_ = applied_bytes;
    ec = co_await snapshots_.sync();
    if (ec) co_return ec;
  }
  if (discards != discards_) co_return asio::error::operation_aborted;
  (void)co_await log_->apply_retention(limits, at.index);
  co_return std::error_code();
}

template <environment Env>
awaitable<std::string> basic_store<Env>::set_aside() {
  const std::error_code held = co_await wait_applied(log_->last());
  if (held) throw std::system_error(held, directory_);
  co_await snapshot_gate_.join();
  const snapshot_lock locked(*this);
  const std::string to =
      directory_ + "/set-aside-" + std::to_string(state_.at().epoch) + "-" + std::to_string(state_.at().index);
  co_await detail::create_directories(env_, to);
  basic_snapshot_files<Env> files(env_, to, options_.snapshot_piece_bytes);
  frozen_.emplace(state_);
  std::error_code ec = co_await files.write(*frozen_, [] { return true; });
  if (!ec) ec = files.publish();
  if (!ec) ec = co_await files.sync();
  if (ec) throw std::system_error(ec, "cannot set the data of " + directory_ + " aside in " + to);
  co_return to;
}

template <environment Env>
awaitable<void> basic_store<Env>::remember_history(history_id of) {
  if (of == history_) co_return;
  std::array<char, 17> digits;
  std::snprintf(digits.data(), digits.size(), "%016llx", static_cast<unsigned long long>(of));
  const std::string content = std::string(digits.data()) + "\n";
  const std::error_code ec = co_await replace_file(env_, history_path(directory_), as_bytes(content));
  if (ec) throw std::system_error(ec, "cannot write " + history_path(directory_));
  history_ = of;
}

template <environment Env>
std::optional<snapshot_image> basic_store<Env>::latest() {
  // The position comes from the file, since a newer snapshot may have been renamed into place and not be synced yet.
  const auto kept = snapshot_.index != 0 ? snapshots_.map() : nullptr;
  const auto summary = kept ? peek_snapshot_summary(kept->bytes()) : std::nullopt;
  if (snapshot_.index != 0 && (!summary || summary->at != snapshot_)) renew_snapshot(snapshot_);
  snapshot_image image;
  if (summary) {
    image.upto = summary->at;
    image.bytes = kept->bytes();
    image.owner = kept;
    image.on_sent = [this, kept, at = snapshot_,
                     check = std::make_shared<snapshot_check>(image.bytes)](bytes_view piece) {
      check->advance(piece.size());
      if (check->has_failed()) renew_snapshot(at);  // the replica rejects it, and asks again
      if constexpr (requires { kept->unload(piece); }) kept->unload(piece);
    };
  } else {
    // The log still begins with the first record, so the applied state is as durable as a snapshot.
    // Encoding a large one would stop the writers. Without a snapshot, the replica starts empty and reads the log.
    constexpr std::uint64_t most_encoded_bytes = 2 << 20;
    if (state_.at().index == 0 || snapshot_bytes(state_) > most_encoded_bytes) return std::nullopt;
    const auto encoded = std::make_shared<byte_buffer>(encode_snapshot(state_));
    image.upto = state_.at();
    image.bytes = encoded->view();
    image.owner = encoded;
  }
  return image;
}

}  // namespace lockstep::cityhall
