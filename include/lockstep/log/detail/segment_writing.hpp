// The members of segment_set that reserve space for appends, and shape the writes to the active file: as whole pages
// that bypass the page cache, and with zeros ahead.
#pragma once

#include "lockstep/log/detail/segment_set.hpp"

#include <algorithm>
#include <array>

namespace lockstep::detail {

/// Returns `wanted` zeros, but at most 64 KiB.
inline bytes_view zero_block(std::uint64_t wanted) noexcept {
  alignas(direct_page_bytes) static constexpr std::array<std::byte, 64 << 10> zeros{};
  return bytes_view(zeros).first(std::min<std::uint64_t>(zeros.size(), wanted));
}

template <environment Env>
error_code segment_set<Env>::reserve(writable_file& target, std::uint64_t bytes) {
  error_code ec;
  const std::uint64_t step =
      directory_.saves_space() ? std::min(options_.reserve_bytes, options_.segment_bytes) / 32 : options_.reserve_bytes;
  std::uint64_t upto = std::max(bytes, std::min(target.reserved + step, options_.segment_bytes));
  target.opened->allocate(target.reserved, upto - target.reserved, ec);
  if (is_disk_full(ec) && upto != bytes) {
    upto = bytes;
    target.opened->allocate(target.reserved, upto - target.reserved, ec);
  }
  if (ec == std::errc::not_supported) {  // P3
    can_allocate_ = false;
    ec.clear();
    for (std::uint64_t at = std::max(target.reserved, target.size); at < upto && !ec;) {
      const bytes_view zeros = zero_block(upto - at);
      target.opened->pwrite(at, {&zeros, 1}, ec);
      if (!ec) target.size = at += zeros.size();
    }
    if (is_disk_full(ec) && target.size >= bytes) {
      ec.clear();
      upto = target.size;
    }
  }
  if (!ec) target.reserved = upto;
  return ec;
}

template <environment Env>
auto segment_set<Env>::open_next(index_t first_index, error_code& ec) -> writable_file {
  writable_file next;
  next.path = directory_.path(log_files::numbered(first_index, file_paths::temporary_suffix));
  next.recycled = directory_.reuse_recycled(next.path, ec);
  const open_mode mode = next.recycled ? open_mode::read_write : open_mode::truncate;
  if (!ec) next.opened = std::make_shared<file>(env_.open(next.path, mode, ec));
  if (!ec && next.recycled) next.reserved = next.size = next.opened->size(ec);
  return next;
}

template <environment Env>
error_code segment_set<Env>::prepare(writable_file next, std::uint64_t bytes) {
  error_code ec;
  if (bytes > next.reserved) ec = reserve(next, bytes);
  if (error_code ignored; ec) {
    env_.remove(next.path, ignored);
  } else {
    prepared_.push_back(std::move(next));
  }
  return ec;
}

template <environment Env>
bool segment_set<Env>::writes_directly() const noexcept {
  if constexpr (requires { active_.opened->allow_direct_writes(); }) {
    const bool reserves_enough = options_.reserve_bytes >= std::min(direct_headroom, options_.segment_bytes);
    return options_.sync == sync_policy::always && !uses_journal() && reserves_enough && can_allocate_ &&
           !directory_.saves_space() && active_.opened && active_.opened->allow_direct_writes();
  }
  return false;
}

template <environment Env>
bool segment_set<Env>::reserve_for_direct_write(std::uint64_t end) {
  const std::uint64_t wanted = std::min(end + direct_headroom, options_.segment_bytes);
  return !prepared_.empty() || wanted <= active_.reserved || (!reserve(active_, wanted) && can_allocate_);
}

template <environment Env>
auto segment_set<Env>::begin_write(std::uint64_t from, std::uint64_t to, std::vector<bytes_view>& buffers)
    -> file_write {
  file_write write{from, to, nullptr};
  // A larger write is part of a bulk transfer, whose readers lag and need the page cache.
  if (to - from <= direct_pages::most_bytes && writes_directly() && reserve_for_direct_write(to)) {
    const bytes_view pages = pages_.around(*active_.opened, from, to, buffers);
    is_writing_directly_ = !pages.empty();
    if (is_writing_directly_) {
      buffers.assign(1, pages);
      write = {direct_pages::round_down(from), direct_pages::round_up(to), pages_.memory()};
    }
  }

  // A datasync costs 50 % more if the file grows. So a small write extends the file for the writes that follow it.
  // Among large writes it does not: the zeros would double what a busy disk has to write.
  constexpr std::uint64_t busy_write_bytes = 32 << 10;
  usual_write_bytes_ = (7 * usual_write_bytes_ + (to - from)) / 8;
  const bool is_small = (to - from) * 16 <= options_.prewrite_bytes && usual_write_bytes_ <= busy_write_bytes;
  if (!syncs() || uses_journal() || to <= active_.size || !is_small || !prepared_.empty()) return write;
  std::uint64_t zeros_end = std::min(to + options_.prewrite_bytes, active_.reserved);
  if (is_writing_directly_) zeros_end = direct_pages::round_down(zeros_end);
  while (write.end < zeros_end) {
    buffers.push_back(zero_block(zeros_end - write.end));
    write.end += buffers.back().size();
  }
  return write;
}

template <environment Env>
void segment_set<Env>::mark_written(index_t last, std::uint64_t records_end, std::uint64_t write_end) {
  active_.size = std::max(active_.size, write_end);
  segment& grown = segments_.back();
  grown.end = records_end;
  grown.written = env_.wall_now();
  const std::uint64_t marked = grown.marks.empty() ? 0 : grown.marks.back().offset;
  if (records_end >= marked + record_mark::distance) grown.marks.push_back({last + 1, records_end});
}

}  // namespace lockstep::detail
