// The function bodies of lockstep/state/snapshots.hpp.
#pragma once

#include "lockstep/env/unreadable.hpp"
#include "lockstep/state/reports.hpp"
#include "lockstep/state/snapshots.hpp"

namespace lockstep {

namespace detail {
inline bool is_damage(const system_error& error) {
  return error.code() == errc::corrupt || error.code() == errc::truncated;
}
/// Loads all that a snapshot_reader may take from `next` on before it pauses again, and a checksum after that.
template <class Mapping>
void load_ahead(const Mapping& file, const std::byte* next) {
  const bytes_view rest = file.bytes().subspan(static_cast<std::size_t>(next - file.bytes().data()));
  const bytes_view ahead = rest.first(std::min(rest.size(), 2 * snapshot_reader::piece_bytes + sizeof(std::uint64_t)));
  if (readable_front(file, ahead).size() != ahead.size()) throw system_error(errc::corrupt, "unreadable snapshot");
}
}  // namespace detail

// --- reading the file

// @return nothing if the file is missing or damaged.
template <environment Env>
awaitable<std::optional<position>> basic_snapshots<Env>::inspect(mapped file, bool whole, duration pause) {
  if (!file) co_return std::nullopt;
  snapshot_reader from(file->bytes(), [&, began_with = at_](bytes_view piece) {
    // A slow reread would keep the space of a snapshot that has been replaced.
    if (pause != duration(0) && at_ != began_with) throw system_error(errc::truncated);
    return rest_after(*file, piece, pause);
  });
  position found;
  try {
    detail::load_ahead(*file, file->bytes().data());
    found = co_await read_position(from, whole);
  } catch (const system_error& error) {
    if (!detail::is_damage(error)) throw;
  }
  if (found.index == 0) co_return std::nullopt;
  co_return found;
}

template <environment Env>
awaitable<position> basic_snapshots<Env>::read_position(snapshot_reader& from, bool whole) {
  if (options_.read_own_format) co_return co_await options_.read_own_format(from, whole);
  field_reader head(from.rest());
  if (head.number<std::uint64_t>() != options_.magic || head.left() < head_bytes) co_return position();
  xxh3_stream hash;
  while (whole && from.rest().size() > check_bytes) {
    const bytes_view piece = co_await from.take(from.rest().size() - check_bytes);
    hash.add(piece);
  }
  if (whole && load_le<std::uint64_t>(from.rest().data()) != hash.result()) co_return position();
  co_return head.at();
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::rest_after(const typename Env::mapping& file, bytes_view piece, duration pause) {
  detail::unload(file, piece);
  if (pause != duration(0)) co_await sleep_for(env_, pause);
  detail::load_ahead(file, piece.data() + piece.size());
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::open(basic_append_log<Env>& log, bool replaces_conflicts) {
  log_ = &log;
  co_await arriving_.recover();
  at_ = {};
  in_step_at_.reset();
  is_damaged_ = false;
  const mapped file = map_file(env_, path_);
  if (!file && log.base().index != 0) throw system_error(errc::corrupt, path_ + " is missing");
  if (!file) co_return;
  co_await sync_names(env_, directory_);  // the last process may have died right after the rename
  std::optional<position> found = co_await inspect(file, false);
  if (found && log.position_at(found->index) != found) {
    found = co_await inspect(file, true);
    const index_t replaceable = replaces_conflicts ? log.base().index : log.last().index;
    if (found && found->index > replaceable) co_await log.reset(*found);
  }
  if (!found || log.position_at(found->index) != found) co_return pass_over();
  at_ = *found;
  bytes_ = file->bytes().size();
}

// An empty log is no evidence: the snapshot may have been all that the directory held.
template <environment Env>
void basic_snapshots<Env>::pass_over() {
  if (log_->base().index != 0 || log_->last().index == 0) {
    throw system_error(errc::corrupt, path_ + " is damaged, or the log does not continue it");
  }
  at_ = {};
  is_damaged_ = true;
  on_damage_(path_ + " is damaged and was not used: the log still has every record. Check the disk");
}

template <environment Env>
bool basic_snapshots<Env>::is_in_step() {
  if (in_step_at_ == log_->rewinds()) return true;
  if (!is_whole_ || log_->position_at(state_.at().index) != state_.at()) return false;
  in_step_at_ = log_->rewinds();
  return true;
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::reload() {
  co_await wait_for_lock();
  const gate::holder locked(lock_);
  is_whole_ = false;
  in_step_at_.reset();
  if (at_.index != 0) {
    const mapped file = map_file(env_, path_);
    const bool is_own = options_.read_own_format != nullptr;  // restore() verifies that
    const std::optional<position> found = co_await inspect(file, !is_own);
    try {
      if (found != at_) throw system_error(errc::corrupt);
      snapshot_reader from(state_in(file->bytes()));
      co_await state_.restore(from, at_);
    } catch (const system_error& error) {
      if (!detail::is_damage(error)) throw;
      pass_over();
    } catch (const replicated::apply_failed& unfit) {
      throw replicated::apply_failed(at_.index, "cannot restore " + path_ + ": " + unfit.what());
    }
  }
  if (at_.index == 0) co_await state_.clear();
  is_whole_ = true;
  grown_ = 0;
}

// --- damage while the node runs

template <environment Env>
void basic_snapshots<Env>::join(scrub_options& scrubbing) {
  scrubbing.on_lost = [this](index_t index) {
    if (index > at_.index && index <= state_.at().index) is_wanted_ = true;
    due_.notify_all();
  };
  scrubbing.after_pass = [this] { return reread(std::chrono::milliseconds(100)); };
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::reread(duration pause) {
  const position read = at_;
  if (read.index == 0 || is_damaged_) co_return;
  const mapped file = map_file(env_, path_);
  const std::optional<position> found = co_await inspect(file, true, pause);
  if (found != read && read == at_) note_damage();
}

template <environment Env>
void basic_snapshots<Env>::note_damage() {
  if (std::exchange(is_damaged_, true)) return;
  on_damage_(path_ + " is damaged, and is repaired by a new snapshot. Check the disk");
  due_.notify_all();
}

template <environment Env>
std::optional<snapshot_image> basic_snapshots<Env>::latest() {
  if (at_.index == 0) return std::nullopt;
  const mapped file = map_file(env_, path_);
  if (!file || file->bytes().size() != bytes_) note_damage();
  if (is_damaged_) return std::nullopt;
  if (name_ == 0) name_ = env_.random() | 1;
  snapshot_image image;
  image.name = name_;
  image.upto = at_;
  image.bytes = file->bytes();
  image.owner = file;
  image.on_sent = [file](bytes_view piece) { detail::unload(*file, piece); };
  return image;
}

// --- taking snapshots

template <environment Env>
void basic_snapshots<Env>::note_applied(std::size_t bytes) {
  grown_ += bytes;
  unseen_ += bytes;
  const std::uint64_t records = options_.snapshot_after_records;
  const bool has_enough = records != 0 && state_.at().index >= at_.index + records;
  if (has_enough || unseen_ >= std::min(log_->options().segment_bytes, options_.snapshot_after_bytes))
    due_.notify_all();
}

// A state before the snapshot waits for the log's reset.
template <environment Env>
bool basic_snapshots<Env>::is_due() {
  const index_t applied = state_.at().index;
  if (applied == 0 || must_reload() || !may_advance()) return false;
  if (is_wanted_ || is_damaged_) return true;
  if (options_.snapshot_after_records != 0 && applied >= at_.index + options_.snapshot_after_records) return true;
  return applied > at_.index && grown_ >= std::max(options_.snapshot_after_bytes, bytes_) &&
         log_->size_bytes() > options_.keep_log_bytes;
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::run(std::function<index_t()> needed_after, std::function<duration()> on_failure) {
  for (;;) {
    unseen_ = 0;
    try {
      if (std::exchange(is_suspected_, false)) co_await reread(duration(0));
      co_await wait_for_lock();
      const gate::holder locked(lock_);
      if (failure_) {  // the room for the next snapshot may be behind the last one
        needs_.forget_absent();
        co_await compact(needed_after);
      }
      if (is_due()) co_await take();
      co_await compact(needed_after);
      if (!is_wanted_) failure_.reset();
    } catch (const system_error& error) {
      error_code ignored;
      env_.remove(path_ + ".tmp", ignored);
      if (is_cancelled(error.code()) || log_->failure()) throw;
      failure_ = error;
    }
    if (failure_) co_await sleep_for(env_, on_failure());
    if (!failure_ && !is_due()) (void)co_await due_.wait(env_.now() + std::chrono::seconds(1));
  }
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::take() {
  const position upto = state_.at();
  const std::uint64_t covered = grown_;
  is_wanted_ = true;
  file_type written(env_, path_ + ".tmp", options_.piece_bytes);
  co_await write_state(written);
  co_await log_->sync();
  co_await log_->sync_watermark();  // a damaged log must not look like one that an installation has passed
  co_await publish(written, upto);
  grown_ -= covered;
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::write_state(file_type& to) {
  if (!options_.read_own_format) field_writer(to.pending()).number(options_.magic).at(state_.at());
  co_await state_.snapshot(to);
  if (!options_.read_own_format) to.append_check();
  co_await to.flush();
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::publish(file_type& written, position upto) {
  written.rename(path_);
  at_ = upto;
  bytes_ = written.size();
  name_ = 0;
  if (std::exchange(is_damaged_, false)) ++repairs_;
  is_durable_ = false;
  co_await sync_names(env_, directory_);
  is_durable_ = true;
  is_wanted_ = false;
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::compact(const std::function<index_t()>& needed_after) {
  needs_.expire(log_->base().index, env_.now());
  const retention limits{options_.keep_log_bytes};
  if (!is_durable_ || is_damaged_ || log_->size_bytes() <= limits.max_bytes || must_reload()) co_return;
  index_t replaceable = at_.index;
  if (replaceable <= log_->base().index || !may_advance()) co_return;
  const index_t before = log_->first_index();
  // A follower that takes a snapshot needs what is written meanwhile, or it would take snapshots for ever.
  if (const std::uint64_t usual = std::max(limits.max_bytes, bytes_); log_->size_bytes() / 8 >= usual) {
    const retention most{8 * usual};
    (void)co_await log_->apply_retention(most, replaceable);
  } else if (needed_after) {
    replaceable = std::min(replaceable, needed_after());
  }
  replaceable = std::min(replaceable, needs_.needed_after(log_->base().index));
  if (replaceable > log_->base().index && may_advance()) (void)co_await log_->apply_retention(limits, replaceable);
  if (log_->first_index() != before) state_.compacted(log_->first_index());
}

template <environment Env>
awaitable<bool> basic_snapshots<Env>::drop_covered() {
  if (!lock_.empty() || !is_durable_ || is_damaged_ || must_reload() || !may_advance()) co_return false;
  const gate::holder locked(lock_);
  needs_.forget_absent();
  const index_t before = log_->first_index();
  (void)co_await log_->compact_prefix(at_.index + 1);
  if (log_->first_index() != before) state_.compacted(log_->first_index());
  co_return true;
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::copy_state_to(std::string directory) {
  co_await wait_for_lock();
  const gate::holder locked(lock_);
  file_type written(env_, file_paths::join(directory, "snapshot.tmp"), options_.piece_bytes);
  co_await write_state(written);
  written.rename(file_paths::join(directory, "snapshot"));
  co_await sync_names(env_, directory);
}

// --- following another history

template <environment Env>
awaitable<void> basic_snapshots<Env>::install_if_accepted(position last, std::function<void(bytes_view)> check) {
  arriving_.forget_progress();
  co_await arriving_.file().flush();
  const mapped file = map_file(env_, path_ + ".arriving");
  const std::optional<position> found = co_await inspect(file, true);
  if (found != last) throw system_error(errc::corrupt, "the snapshot that was received");
  if (check) check(state_in(file->bytes()));
  co_await wait_for_lock();
  const gate::holder locked(lock_);
  first_failure failure;
  co_await failure.of(uncancellable(publish(arriving_.file(), last)));
  has_failed_ = failure.has_failed() && at_ == last;
  failure.rethrow();
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::settle() {
  if (log_->position_at(at_.index) != at_) co_await uncancellable(log_->reset(at_));
}

// A crash must leave a snapshot that the log continues (D3), or one that open() takes for installed.
template <environment Env>
awaitable<void> basic_snapshots<Env>::drop_after(index_t keep) {
  co_await wait_for_lock();
  const gate::holder locked(lock_);
  const bool keeps_log = can_rewind_to(keep);
  if (!keeps_log || at_.index > keep || (is_damaged_ && at_.index == 0)) {
    has_failed_ = true;
    const position dropped = std::exchange(at_, {});
    first_failure failure;
    if (!keeps_log) co_await failure.of(log_->reset(position()));
    if (failure.has_failed() && !log_->failure()) {  // a full disk has changed nothing
      at_ = dropped;
      has_failed_ = false;
    }
    failure.rethrow();
    bytes_ = 0;
    needs_.clear();
    is_damaged_ = false;
    const error_code ec = lockstep::detail::remove_if_present(env_, path_);
    if (ec) throw system_error(ec, "cannot remove " + path_);
    co_await sync_names(env_, directory_);
    has_failed_ = false;
  }
  if (keeps_log) co_await log_->truncate_suffix(keep);
}

template <environment Env>
void basic_snapshots<Env>::drop_unfinished() {
  error_code ignored;
  env_.remove(path_ + ".tmp", ignored);
  arriving_.drop_if_useless();
}

template <environment Env>
awaitable<void> basic_snapshots<Env>::wait_for_lock() {
  const error_code cancelled = co_await lock_.wait_until_empty();
  if (cancelled) throw system_error(cancelled);
}

}  // namespace lockstep
