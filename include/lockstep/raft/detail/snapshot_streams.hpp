// The bodies of the writer, the reader and the receiver of raft/snapshot_store.hpp.
#pragma once

#include "lockstep/raft/snapshot_store.hpp"

namespace lockstep::raft {

// --- the writer

template <environment Env>
basic_snapshot_store<Env>::writer::writer(passkey, std::shared_ptr<shared> store, position last, configuration config,
                                          group_id group)
    : of_(std::move(store)),
      header_{of_->options.block_bytes, last, std::move(config), group},
      path_(of_->path(last.index, file_paths::temporary_suffix)) {
  assert(!of_->writing && last.index != 0);
  of_->writing = true;
}

template <environment Env>
void basic_snapshot_store<Env>::writer::begin() {
  error_code ec;
  file_ = std::make_shared<file>(of_->env->open(path_, open_mode::truncate, ec));
  if (ec) {
    file_.reset();
    throw system_error(ec, "cannot create " + path_);
  }
  byte_buffer encoded;
  header_.encode(encoded);
  check_ = load_le<std::uint64_t>(encoded.data() + encoded.size() - snapshot_format::check_bytes);
  const bytes_view whole = encoded.view();
  put({&whole, 1});
}

template <environment Env>
awaitable<void> basic_snapshot_store<Env>::writer::write(bytes_view state) {
  throw_if_closed();
  const std::size_t block = header_.block_bytes;
  while (!state.empty()) {
    const std::size_t taken = std::min(block - pending_.size(), state.size());
    if (taken == block) {
      put_block(state.first(taken));
    } else {
      pending_.append(state.first(taken));
      if (pending_.size() == block) {
        put_block(pending_.view());
        pending_.clear();
      }
    }
    state = state.subspan(taken);
  }
  if (end_ - synced_ < of_->options.sync_bytes) co_return;
  const error_code ec = co_await of_->sync(file_);
  if (ec) {
    abandon();
    throw system_error(ec, "cannot sync " + path_);
  }
  synced_ = end_;
}

template <environment Env>
awaitable<snapshot_info> basic_snapshot_store<Env>::writer::finish() {
  throw_if_closed();
  if (!pending_.empty()) put_block(pending_.view());
  const snapshot_format::trailer trailer{end_ + snapshot_format::trailer_bytes, check_};
  const auto encoded = trailer.encode();
  const bytes_view whole(encoded);
  put({&whole, 1});
  const snapshot_info info{{header_.at, end_, check_}, header_.config, state_bytes_, header_.group};
  try {
    co_await of_->publish(file_, path_, info);
  } catch (...) {
    abandon();
    throw;
  }
  file_.reset();
  co_return info;
}

template <environment Env>
void basic_snapshot_store<Env>::writer::put_block(bytes_view state) {
  check_ = snapshot_format::block_check(check_, state);
  state_bytes_ += state.size();
  std::array<std::byte, snapshot_format::check_bytes> check;
  store_le(check.data(), check_);
  const std::array<bytes_view, 2> parts{state, bytes_view(check)};
  put(parts);
}

template <environment Env>
void basic_snapshot_store<Env>::writer::put(std::span<const bytes_view> parts) {
  error_code ec;
  file_->pwrite(end_, parts, ec);
  if (ec) {
    abandon();
    throw system_error(ec, "cannot write " + path_);
  }
  for (const bytes_view part : parts) end_ += part.size();
}

template <environment Env>
void basic_snapshot_store<Env>::writer::throw_if_closed() const {
  of_->throw_if_failed();
  if (!file_) throw system_error(errc::closed, path_);
}

template <environment Env>
void basic_snapshot_store<Env>::writer::abandon() noexcept {
  if (!file_) return;
  file_.reset();
  of_->remove_quietly(path_);
}

// --- the reader

template <environment Env>
bytes_view basic_snapshot_store<Env>::reader::load(std::uint64_t block) {
  if (loaded_ == block) return parts_.bytes();
  loaded_.reset();
  const bool is_good = parts_.load_block(block);
  const bool is_last = block + 1 == parts_.where().blocks();
  if (!is_good || (is_last && parts_.check() != info_.id.checksum)) {
    throw parts_.corrupt("the block at offset " + std::to_string(parts_.where().begin_of(block)) + " is damaged");
  }
  loaded_ = block;
  return parts_.bytes();
}

template <environment Env>
std::size_t basic_snapshot_store<Env>::reader::read(mutable_bytes buffer) {
  const std::size_t block_bytes = parts_.header().block_bytes;
  std::size_t done = 0;
  while (done < buffer.size() && read_ < info_.state_bytes) {
    const bytes_view encoded = load(read_ / block_bytes);
    const bytes_view state = encoded.first(encoded.size() - snapshot_format::check_bytes).subspan(read_ % block_bytes);
    const std::size_t taken = std::min(state.size(), buffer.size() - done);
    std::memcpy(buffer.data() + done, state.data(), taken);
    done += taken;
    read_ += taken;
  }
  return done;
}

template <environment Env>
bytes_view basic_snapshot_store<Env>::reader::chunk(std::uint64_t offset) {
  assert(offset < info_.id.bytes);
  const snapshot_format::geometry& where = parts_.where();
  if (offset >= where.trailer_begin()) {
    trailer_ = snapshot_format::trailer{info_.id.bytes, info_.id.checksum}.encode();
    return bytes_view(trailer_).subspan(offset - where.trailer_begin());
  }
  if (offset < where.header_bytes) {
    loaded_.reset();
    const auto found = parts_.load_header(info_.id.bytes, info_.id.bytes);
    if (found != file_parts::verdict::good) throw parts_.corrupt("its header is damaged");
    return parts_.bytes().subspan(offset);
  }
  const std::uint64_t block = where.block_at(offset);
  return load(block).subspan(offset - where.begin_of(block));
}

// --- the receiver

template <environment Env>
basic_snapshot_store<Env>::receiver::receiver(passkey, std::shared_ptr<shared> store, const snapshot_id& id)
    : of_(std::move(store)),
      id_(id),
      path_(of_->path(id.at.index, part_suffix)),
      trailer_(snapshot_format::trailer{id.bytes, id.checksum}.encode()) {
  assert(!of_->receiving);
  of_->receiving = true;
}

// Opens the partial file, or allocates a new one. The trailer is written first, because it identifies the snapshot.
template <environment Env>
void basic_snapshot_store<Env>::receiver::begin() {
  error_code ec;
  const auto opened = std::make_shared<file>(of_->env->open(path_, open_mode::create, ec));
  if (ec) throw system_error(ec, "cannot open " + path_);
  parts_.emplace(opened, path_);
  try {
    const std::uint64_t size = opened->size(ec);
    if (ec) throw system_error(ec, "cannot read " + path_);
    const auto trailer = size == id_.bytes ? parts_->load_trailer(size) : std::nullopt;
    if (!trailer || trailer->checksum != id_.checksum) {
      opened->truncate(0, ec);
      if (!ec) opened->allocate(0, id_.bytes, ec);
      if (ec == std::errc::not_supported) ec.clear();  // P3
      if (ec) throw system_error(ec, "cannot reserve " + path_);
    }
    put(trailer_begin(), trailer_);
  } catch (...) {
    abandon();
    throw;
  }
}

// F2. An earlier incarnation's writes may be in the page cache only, so every verified part is written again.
template <environment Env>
awaitable<void> basic_snapshot_store<Env>::receiver::resume() {
  constexpr std::uint64_t at_once = 1u << 20;
  std::uint64_t paused = 0;
  for (;;) {
    try {
      const std::uint64_t begin = verified_;
      if (begin == trailer_begin() || verify_next(trailer_begin()) != file_parts::verdict::good) break;
      put(begin, parts_->bytes());
    } catch (...) {
      abandon();
      throw;
    }
    if (verified_ - paused < at_once) continue;
    paused = verified_;
    co_await asio::post(of_->env->get_executor(), use_awaitable);
    of_->throw_if_failed();
  }
  offset_ = verified_;
}

/// Verifies the part that follows, if it ends before `end`.
template <environment Env>
auto basic_snapshot_store<Env>::receiver::verify_next(std::uint64_t end) -> typename file_parts::verdict {
  using verdict = typename file_parts::verdict;
  std::uint64_t part_end = 0;
  if (verified_ == 0) {
    const verdict found = parts_->load_header(end, id_.bytes);
    if (found != verdict::good) return found;
    if (parts_->header().at != id_.at) return verdict::bad;
    part_end = parts_->where().header_bytes;
  } else {
    const std::uint64_t block = parts_->where().block_at(verified_);
    part_end = parts_->where().end_of(block);
    if (part_end > end) return verdict::incomplete;
    if (!parts_->load_block(block)) return verdict::bad;
  }
  if (part_end == trailer_begin() && parts_->check() != id_.checksum) return verdict::bad;
  verified_ = part_end;
  return verdict::good;
}

/// Verifies all complete parts up to `end`. Returns false if one is bad.
template <environment Env>
bool basic_snapshot_store<Env>::receiver::verify(std::uint64_t end) {
  while (verified_ != end) {
    const auto found = verify_next(end);
    if (found == file_parts::verdict::incomplete) return end != trailer_begin();
    if (found == file_parts::verdict::bad) return false;
  }
  return true;
}

template <environment Env>
awaitable<void> basic_snapshot_store<Env>::receiver::write(std::uint64_t offset, bytes_view bytes) {
  throw_if_closed();
  if (offset != offset_ || bytes.size() > id_.bytes - offset_) {
    throw system_error(errc::malformed, path_ + ": " + std::to_string(bytes.size()) + " bytes at " +
                                            std::to_string(offset) + ", but expected offset " +
                                            std::to_string(offset_) + " of " + std::to_string(id_.bytes));
  }
  const std::uint64_t before_trailer = trailer_begin() - std::min(offset, trailer_begin());
  const bytes_view parts = bytes.first(std::min<std::uint64_t>(bytes.size(), before_trailer));
  const bytes_view of_trailer = bytes.subspan(parts.size());
  bool good = true;
  try {
    if (!parts.empty()) put(offset, parts);
    offset_ += bytes.size();
    good = verify(std::min(offset_, trailer_begin()));
  } catch (...) {
    abandon();
    throw;
  }
  if (good && !of_trailer.empty()) {
    const std::uint64_t begin = offset_ - of_trailer.size() - trailer_begin();
    good = equal(of_trailer, bytes_view(trailer_).subspan(begin, of_trailer.size()));
  }
  if (!good) {
    offset_ = verified_;
    throw system_error(errc::corrupt, path_ + ": the data after offset " + std::to_string(verified_) +
                                          " does not belong to the snapshot that was offered");
  }
  if (offset_ - std::min(synced_, offset_) < of_->options.sync_bytes) co_return;
  const file_ptr written = parts_->handle();
  const error_code ec = co_await of_->sync(written);
  if (is_disk_full(ec)) abandon();
  if (ec) throw system_error(ec, "cannot sync " + path_);
  synced_ = offset_;
}

template <environment Env>
awaitable<snapshot_info> basic_snapshot_store<Env>::receiver::finish() {
  throw_if_closed();
  assert(complete());
  const snapshot_info info = parts_->info(id_.checksum);
  const file_ptr written = parts_->handle();
  try {
    co_await of_->publish(written, path_, info);
  } catch (const system_error& error) {
    if (is_disk_full(error.code())) abandon();
    throw;
  }
  parts_.reset();
  co_return info;
}

template <environment Env>
void basic_snapshot_store<Env>::receiver::put(std::uint64_t offset, bytes_view bytes) {
  error_code ec;
  parts_->handle()->pwrite(offset, {&bytes, 1}, ec);
  if (ec) throw system_error(ec, "cannot write " + path_);
}

template <environment Env>
void basic_snapshot_store<Env>::receiver::throw_if_closed() const {
  of_->throw_if_failed();
  if (!parts_) throw system_error(errc::closed, path_);
}

template <environment Env>
void basic_snapshot_store<Env>::receiver::abandon() noexcept {
  if (!parts_) return;
  parts_.reset();
  of_->remove_quietly(path_);
}

}  // namespace lockstep::raft
