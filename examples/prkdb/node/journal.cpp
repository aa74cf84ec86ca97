#include "prkdb/node/journal.hpp"

#include "prkdb/core/snapshot.hpp"
#include "prkdb/node/lost_writes.hpp"

#include <lockstep/async/first_failure.hpp>

namespace lockstep::prkdb {
namespace {

constexpr const char* snapshot_name = "snapshot";

snapshot_image image_of(const std::shared_ptr<const mapped_file>& file, const position& at) {
  snapshot_image made;
  made.upto = at;
  made.bytes = file->bytes;
  made.owner = file;
  return made;
}

std::system_error damaged_snapshot(const node& of, const std::system_error& why) {
  if (why.code() != errc::corrupt && why.code() != errc::truncated) return why;
  return {errc::corrupt, of.directory / snapshot_name};
}

}  // namespace

awaitable<void> journal::read_snapshot() {
  const auto file = node_.directory.map(snapshot_name);
  if (!file) co_return;
  const std::vector<std::string> names = node_.directory.names();
  if (std::count(names.begin(), names.end(), "log") == 0)
    throw std::system_error(errc::corrupt, node_.directory / "log is missing");
  mapped_source from(file->bytes);
  try {
    const state_summary summary = co_await read_summary(from);
    snapshot_ = image_of(file, summary.at);
  } catch (const std::system_error& why) {
    throw damaged_snapshot(node_, why);
  }
}

awaitable<void> journal::open() {
  co_await read_snapshot();
  const std::string directory = node_.directory / "log";
  auto opened = co_await change_log::open(node_.in, directory, node_.kept.for_log());
  if (!opened.log) throw std::system_error(errc::corrupt, directory + ": " + opened.report.reason);
  log_ = std::move(opened.log);
  if (snapshot_.upto.index > log_->last().index) co_await log_->reset(snapshot_.upto);  // a crash after install()
  if (log_->position_at(snapshot_.upto.index) != snapshot_.upto) {
    throw std::system_error(errc::corrupt,
                            node_.directory / snapshot_name + " is missing, or the log does not continue it");
  }
  node_.data.counted_after = log_->last().index;
  co_await catch_up();
}

awaitable<std::exception_ptr> journal::try_open() {
  first_failure failure;
  co_await failure.of(open());
  if (failure.has_failed()) {
    if (log_) co_await failure.of(log_->close());
    log_.reset();
    snapshot_ = snapshot_image();
    place_ = {};
    node_.forget_step();
    co_return failure.rethrow_unless(errc::corrupt);
  }
  scrub_options options;
  options.on_damage = [this](const std::string& text) { node_.warn(text); };
  options.on_lost = [this](index_t index) {
    if (index > snapshot_.upto.index && index <= node_.data.at().index) needs_snapshot_ = true;
    grown_.notify_all();
  };
  options.after_pass = [this] { return reread_snapshot(true); };
  scrubber_.emplace(node_.in, *log_, std::move(options));
  co_return nullptr;
}

// --- applying

bool journal::apply_some() {
  state& data = node_.data;
  if (data.at().index >= applicable().index) return false;
  if (std::exchange(place_rewinds_, log_->rewinds()) != log_->rewinds() || place_.next != data.at().index + 1) {
    place_ = {};
    place_.next = data.at().index + 1;
  }
  const record_batch batch = log_->read(place_, std::size_t{256} << 10, applies);
  byte_buffer rejections;
  for (bytes_view rest = batch.bytes(); !rest.empty();) {
    const record next = verified_record(*log_, rest, data.at());
    rest = rest.subspan(log_format::record_bytes(next.payload.size()));
    if (next.kind == claim_record) {
      data.begin_epoch(next.position(), from_bytes<claim>(as_text(next.payload)));
    } else {
      data.apply({next.position(), 0, next.payload}, rejections);
    }
  }
  bytes_since_snapshot_ += batch.bytes().size();
  bytes_since_shrink_ += batch.bytes().size();
  if (bytes_since_shrink_ >= log_->options().segment_bytes) grown_.notify_all();
  on_applied();
  node_.has_applied();
  return true;
}

awaitable<void> journal::reload() {
  const snapshot_image image = snapshot_;
  node_.readable_from = applicable().index;
  node_.data.clear();
  mapped_source from(image.bytes);
  try {
    if (image.upto.index != 0) co_await node_.data.restore(from);
  } catch (const std::system_error& why) {
    throw damaged_snapshot(node_, why);
  }
  bytes_since_snapshot_ = 0;
  on_applied();
  node_.has_applied();
}

awaitable<void> journal::catch_up() {
  for (;;) {
    if (node_.is_in_step()) {
      if (!apply_some() || node_.data.at() == applicable()) co_return;
      co_await yield();
    } else if (node_.data.is_whole() && node_.data.at() == snapshot_.upto) {
      co_return;  // the log is about to be reset
    } else {
      co_await reload();
    }
  }
}

awaitable<void> journal::keep_applying() {
  for (;;) {
    duration wait{0};
    try {
      co_await catch_up();
      applying_.succeeded({});
    } catch (const std::system_error& why) {
      if (!is_disk_full(why.code())) throw;
      wait = node_.failed(applying_, error_type::apply_failed, why.what());
    }
    if (wait != duration(0)) {
      co_await sleep_for(node_.in, wait);
      continue;
    }
    const std::error_code ended = co_await log_->readable(applicable().index + 1, applies);
    if (ended) throw std::system_error(ended, log_->failure_text());
  }
}

awaitable<void> journal::settle() {
  if (snapshot_.upto.index > log_->last().index) co_await log_->reset(snapshot_.upto);
  co_await log_->durable(log_->last().index);
  while (!node_.is_in_step() || node_.data.at() != log_->last()) co_await node_.wait_for_change();
}

// --- snapshots

awaitable<void> journal::wait_for_files() {
  const std::error_code cancelled = co_await files_.wait_until_empty();
  if (cancelled) throw std::system_error(cancelled);
}

awaitable<void> journal::publish(new_file& written, position at) {
  try {
    co_await written.publish(snapshot_name);
    snapshot_ = image_of(node_.directory.map(snapshot_name), at);
    needs_snapshot_ = false;
    if (std::exchange(is_snapshot_damaged_, false)) ++repairs;
  } catch (...) {
    has_failed_ = true;
    throw;
  }
}

awaitable<void> journal::reread_snapshot(bool is_paced) {
  const snapshot_image image = snapshot_;
  if (image.upto.index == 0) co_return;
  mapped_source from(image.bytes);
  byte_buffer block;
  try {
    do {
      co_await read_block(from, block);
      for (std::size_t paced = 0; is_paced && paced < block.size(); paced += basic_scrubber<env>::piece_bytes)
        co_await scrubber_->pace();
    } while (!block.empty() && snapshot_.owner == image.owner);
  } catch (const std::system_error& why) {
    if (why.code() != errc::corrupt && why.code() != errc::truncated) throw;
    if (snapshot_.owner != image.owner || std::exchange(is_snapshot_damaged_, true)) co_return;
    needs_snapshot_ = true;
    node_.warn(node_.directory / snapshot_name + " is damaged, and is repaired by a new snapshot. Check the disk");
  }
}

awaitable<void> journal::shrink() {
  if (std::exchange(is_snapshot_suspected_, false)) co_await reread_snapshot(false);
  co_await wait_for_files();
  const gate::holder exclusive(files_);
  if (!node_.is_in_step()) co_return;
  const std::uint64_t retained = node_.kept.retain_bytes;
  const position at = node_.data.at();
  const bool has_grown = bytes_since_snapshot_ >= std::max(retained / 2, snapshot_.bytes.size());
  if ((at.index > snapshot_.upto.index && has_grown) || (at.index != 0 && needs_snapshot_)) {
    const std::uint64_t covered = bytes_since_snapshot_;
    new_file written(node_.directory, snapshot_name);
    co_await node_.data.snapshot(written);
    co_await written.sync();
    co_await log_->sync();
    co_await log_->sync_watermark();  // a damaged log must not look like one that install() has passed
    co_await publish(written, at);
    bytes_since_snapshot_ -= std::min(covered, bytes_since_snapshot_);
  }
  if (log_->size_bytes() <= retained) co_return;
  index_t replaceable = std::min(snapshot_.upto.index, at.index);
  // A follower that takes a snapshot needs what is written meanwhile, or it would take snapshots for ever.
  if (log_->size_bytes() / 8 < std::max(retained, snapshot_.bytes.size()))
    replaceable = std::min(replaceable, shipped());
  const retention limits{retained};
  const index_t first = co_await log_->apply_retention(limits, replaceable);
  if (node_.data.is_whole()) node_.data.forget_rejections(first);
}

awaitable<void> journal::keep_small() {
  for (std::uint64_t failures = 0;;) {
    bytes_since_shrink_ = 0;
    try {
      co_await shrink();
      failures = 0;
    } catch (const std::system_error& why) {
      if (!is_disk_full(why.code()) || has_failed()) throw;
      ++failures;
      node_.warn(std::string("no snapshot was taken, so the log grows: ") + why.what());
    }
    if (failures != 0) co_await sleep_for(node_.in, node_.config.timing.backoff(failures));
    (void)co_await grown_.wait(node_.in.now() + std::chrono::seconds(1));
  }
}

awaitable<void> journal::install(new_file& received) {
  co_await received.sync();
  const auto file = node_.directory.map(std::string(received_name) + ".tmp");
  if (!file) throw std::system_error(errc::directory_lost, node_.directory / received_name);
  mapped_source from(file->bytes);
  const state_summary summary = co_await read_summary(from);
  byte_buffer block;
  do {
    co_await read_block(from, block);
  } while (!block.empty());
  co_await wait_for_files();
  const gate::holder exclusive(files_);
  co_await publish(received, summary.at);
}

awaitable<void> journal::rewind(index_t shared) {
  co_await settle();
  co_await wait_for_files();
  const gate::holder exclusive(files_);
  co_await save_lost_writes(node_, shared);
  node_.data.counted_after = shared;
  if (snapshot_.upto.index <= shared) {
    co_await log_->truncate_suffix(shared);
    co_return;
  }
  // The snapshot contains lost writes, so this node starts from nothing. After a crash in between, it rewinds again.
  has_failed_ = true;
  snapshot_ = snapshot_image();
  co_await log_->reset(position());
  node_.directory.remove(snapshot_name);
  co_await node_.directory.sync();
  has_failed_ = false;
}

}  // namespace lockstep::prkdb
