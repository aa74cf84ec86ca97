#include "live_files/download.hpp"

#include "kit/values.hpp"
#include "live_files/reading.hpp"
#include "live_files/work_queue.hpp"

#include <algorithm>
#include <cstring>

namespace lockstep::live_files {

std::size_t download::size_at(std::uint64_t offset) const {
  return std::min<std::uint64_t>(block_bytes, wanted_.size - offset);
}

byte_buffer download::request_for(std::uint64_t offset) const {
  return value_bytes(content_request{wanted_.hash.low, wanted_.hash.high, offset});
}

awaitable<std::string> download::run(std::vector<file_ptr> local, std::vector<node_id> peers) {
  std::vector<source> sources;
  for (const file_ptr& each : local) sources.push_back({each, 0});
  for (const node_id each : peers) sources.push_back({nullptr, each});
  const std::string path = store::partial_path(wanted_.hash);
  std::string trouble = unavailable;
  try {
    partial_ = of_.state.create(path);
    older_ = of_.open_if_readable(wanted_.path);
    for (const source& each : sources) {
      const bool is_whole = co_await attempt(each);
      if (!is_whole) continue;
      of_.contents.keep(wanted_.hash, path, store::use::fresh);
      co_return std::string();
    }
    if (partial_->look().size != 0) co_return trouble;
  } catch (const std::system_error& error) {
    trouble = reason_of(error);
  }
  (void)of_.state.erase(path);
  co_return trouble;
}

/// Keeps the file open until the sync ends.
static awaitable<void> sync_file(file_ptr file) { co_await file->sync(); }

awaitable<bool> download::attempt(source from) {
  resumed_ = partial_->look().size;
  sums_.clear();
  if (!from.file && wanted_.size > largest_inside) {
    const bool has_it = co_await learn_sums(from.peer);
    if (!has_it) co_return false;
  }
  check_room();
  pipeline ahead(of_.on.in.get_executor());
  ahead.tasks.spawn(write_blocks(from, ahead));
  co_await ahead.tasks.join_passing_cancellation();
  if (done_ != wanted_.size) co_return false;
  const bool is_right = ahead.hasher.result() == wanted_.hash;
  partial_->resize(is_right ? wanted_.size : 0);
  if (is_right && of_.options.syncs) co_await partial_->sync();
  co_return is_right;
}

/// @return false: the peer cannot serve the content.
awaitable<bool> download::learn_sums(node_id peer) {
  constexpr std::uint64_t page_bytes = sums_at_once * block_bytes;
  std::map<std::size_t, block_sums> pages;
  std::error_code failed;
  const numbered_job fetch_page = [&](std::size_t number) -> awaitable<void> {
    if (failed) co_return;
    const byte_buffer asked = request_for(number * page_bytes);
    byte_buffer answer;
    const std::error_code ec = co_await of_.on.call(peer, sums_method, asked.view(), answer);
    if (ec) failed = ec;
    if (!ec) pages[number] = decoded<block_sums>(answer.view());
  };
  co_await run_overlapped((wanted_.size + page_bytes - 1) / page_bytes, of_.on.delays().files_at_once() / 8,
                          fetch_page);
  if (failed) co_return failed == errc::unknown_method;
  for (const auto& [number, more] : pages) {
    if (sums_.size() == number * sums_at_once) sums_.insert(sums_.end(), more.begin(), more.end());
  }
  co_return sums_.size() * block_bytes >= wanted_.size;
}

/// Holes need no room. Without sums their number is unknown, and the room is checked on the way.
void download::check_room() const {
  std::uint64_t needed = 0;
  for (std::size_t i = resumed_ / block_bytes; i < sums_.size(); ++i) needed += sums_[i] == 0 ? 0 : block_bytes;
  if (wanted_.size > largest_inside) need_room(needed);
}

void download::need_room(std::uint64_t bytes) const {
  const std::uint64_t needed = bytes + of_.options.reserve_bytes;
  const std::uint64_t free = of_.state.free_bytes();
  if (free >= needed) return;
  throw std::system_error(std::make_error_code(std::errc::no_space_on_device),
                          "needs " + examples::format_size(static_cast<double>(needed - free)) + " more");
}

/// Ends early at a block that is unavailable.
awaitable<void> download::write_blocks(const source& from, pipeline& ahead) {
  constexpr std::uint64_t sync_every = 8 << 20;  // a larger sync would delay the log's
  task_group syncing(of_.on.in.get_executor());
  std::uint64_t unsynced = 0;
  for (done_ = 0; done_ < wanted_.size; ahead.blocks.pop_front()) {
    co_await await_first(from, ahead);
    const block& next = ahead.blocks.front();
    if (next.bytes.size() != size_at(done_)) break;
    ahead.hasher.add(next.bytes.view());
    done_ += next.bytes.size();
    if (next.is_written || (next.offset >= resumed_ && is_zeros(next.bytes.view()))) continue;
    partial_->write(next.offset, next.bytes.view());
    unsynced += next.bytes.size();
    if (unsynced < sync_every) continue;
    unsynced = 0;
    need_room(0);
    co_await syncing.join();
    if (of_.options.syncs) syncing.spawn(sync_file(partial_));
  }
  co_await syncing.join();
}

/// Enough for a gigabit a second over this round trip, within 32 MiB.
std::size_t download::pipeline::most_blocks() const {
  const auto needed = static_cast<std::size_t>(fastest.value_or(duration()) / std::chrono::milliseconds(2));
  return std::clamp<std::size_t>(needed, 4, 128);
}

/// Requests further blocks until the first one is there.
awaitable<void> download::await_first(const source& from, pipeline& ahead) {
  while (ahead.blocks.empty() || ahead.blocks.front().is_pending) {
    const std::uint64_t offset = done_ + ahead.blocks.size() * block_bytes;
    if (offset >= wanted_.size || ahead.blocks.size() >= ahead.most_blocks()) {
      const std::error_code cancelled = co_await ahead.arrived.wait();
      if (cancelled) throw std::system_error(cancelled);
      continue;
    }
    block& next = ahead.blocks.emplace_back();
    next.offset = offset;
    if (from.file) read_block(*from.file, next);
    next.is_pending = !from.file && !find_locally(next);
    if (next.is_pending && wanted_.size > largest_inside) {
      next.admitted.emplace(of_.on.blocks_from(from.peer), work_load{1, size_at(offset)}, time_point::max());
      if (!next.admitted->try_enter(of_.on.now())) co_await next.admitted->wait(wanted_.hash.low);
    }
    if (next.is_pending) ahead.tasks.spawn(fetch(from.peer, next, ahead));
    co_await let_others_run();
  }
}

awaitable<void> download::fetch(node_id peer, block& one, pipeline& ahead) {
  const time_point began = of_.on.now();
  co_await receive(peer, one);
  ahead.fastest = std::min(ahead.fastest.value_or(duration::max()), of_.on.now() - began);
  if (one.admitted && !one.bytes.empty()) one.admitted->finish();
  one.admitted.reset();
  one.is_pending = false;
  ahead.arrived.notify_one();
}

void download::read_block(const open_file& from, block& one) const {
  const std::size_t size = size_at(one.offset);
  one.bytes.clear();
  one.bytes.resize(from.read(one.offset, mutable_bytes(one.bytes.extend(size), size)));
}

bool download::find_locally(block& one) {
  if (one.offset / block_bytes >= sums_.size()) return false;
  const std::uint64_t sum = sums_[one.offset / block_bytes];
  const std::size_t size = size_at(one.offset);
  const auto is_in = [&](const open_file& file) {
    read_block(file, one);
    const bool is_equal = one.bytes.size() == size && sum_of_block(one.bytes.view()) == sum;
    if (is_equal) counted_.reused_bytes += size;
    return is_equal;
  };
  one.is_written = one.offset < resumed_ && is_in(*partial_);
  if (one.is_written) return true;
  if (sum != 0) return older_ && is_in(*older_);
  one.bytes.clear();
  std::memset(one.bytes.extend(size), 0, size);
  return true;
}

/// Takes the start of a block from the end of the older file, and only the rest from the peer.
/// @return false: that does not give the block.
awaitable<bool> download::receive_appended(node_id peer, block& one) {
  if (!older_) co_return false;
  read_block(*older_, one);
  const std::size_t kept = one.bytes.size();
  const std::size_t size = size_at(one.offset);
  const std::size_t number = one.offset / block_bytes;
  if (kept == 0 || kept == size || (number >= sums_.size() && size != wanted_.size)) co_return false;
  const byte_buffer asked = request_for(one.offset + kept);
  byte_buffer rest;
  const std::error_code failed = co_await of_.on.call(peer, content_method, asked.view(), rest);
  if (failed || rest.size() < size - kept) co_return false;
  one.bytes.append(rest.view().first(size - kept));
  counted_.received_bytes += size - kept;
  const bytes_view whole = one.bytes.view();
  const bool is_right = size == wanted_.size ? hash_of(whole) == wanted_.hash : sum_of_block(whole) == sums_[number];
  if (is_right) counted_.reused_bytes += kept;
  co_return is_right;
}

awaitable<void> download::receive(node_id peer, block& one) {
  const bool is_appended = co_await receive_appended(peer, one);
  if (is_appended) co_return;
  const byte_buffer asked = request_for(one.offset);
  one.bytes.clear();
  const std::error_code failed = co_await of_.on.call(peer, content_method, asked.view(), one.bytes);
  one.bytes.resize(failed ? 0 : std::min(one.bytes.size(), size_at(one.offset)));  // the file may have grown
  counted_.received_bytes += one.bytes.size();
}

}  // namespace lockstep::live_files
