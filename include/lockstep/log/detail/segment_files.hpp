// segment_files: reads the intact records of a log that may be damaged, and replaces damaged ones. It works on the
// files alone, whether the log is open or not.
#pragma once

#include "lockstep/env/detail/disk_jobs.hpp"
#include "lockstep/log/directory.hpp"

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::detail {

/// Where the record after `before` is, or should be.
struct file_place {
  index_t segment = 0;  ///< names the file
  std::uint64_t offset = 0;
  position before;

  void pass(const record& one) noexcept {
    offset += log_format::record_bytes(one.payload.size());
    before = one.position();
  }
};

/// A missing file reads as an empty one, and an unreadable page as damage. All functions throw the file system's other
/// errors.
template <environment Env>
class segment_files {
 public:
  segment_files(Env& env, std::string directory) : env_(env), directory_(std::move(directory)) {}

  [[nodiscard]] std::string path_of(index_t segment) const {
    return file_paths::join(directory_, log_files::segment_name(segment));
  }

  /// A place in the right segment, but at its first record. If that is another one, nothing can be read there.
  [[nodiscard]] std::optional<file_place> locate_segment(const position& before) const {
    const index_t first = segments_around(before.index + 1).first;
    if (first == 0) return std::nullopt;
    return file_place{first, log_format::segment_header_bytes, before};
  }

  /// Finds the place by the headers of that record or its predecessor, and steps over damage on the way.
  [[nodiscard]] std::optional<file_place> locate(const position& before) const {
    const std::optional<file_place> begin = locate_segment(before);
    if (!begin || begin->segment == before.index + 1) return begin;
    file_place at = *begin;
    const index_t first = at.segment;
    const contents whole = contents_of(first);
    const bytes_view bytes = whole.bytes();
    while (at.offset + log_format::record_header_bytes <= bytes.size()) {
      const auto header = log_codec::decode_header(bytes.data() + at.offset);
      if (header && header->index == before.index + 1) return at;
      const bool is_own = header && header->index >= first && header->index <= before.index;
      at.offset += is_own ? header->total_bytes() : log_format::record_alignment;
      if (is_own && header->index == before.index) return at;
    }
    return std::nullopt;
  }

  /// Returns verified records up to `last`, and moves `at` past them. Only a single record exceeds `max_bytes`.
  /// @return nothing if the first one is damaged or missing.
  [[nodiscard]] byte_buffer read(file_place& at, index_t last, std::size_t max_bytes) const {
    enter_next_segment(at);
    const byte_buffer head = load(at, log_format::record_header_bytes);
    const bool has_header = head.size() == log_format::record_header_bytes;
    const auto header = has_header ? log_codec::decode_header(head.data()) : std::nullopt;
    byte_buffer verified;
    if (!header) return verified;
    const byte_buffer loaded = load(at, std::max(max_bytes, header->total_bytes()));
    const std::uint64_t begin = at.offset;
    record next;
    while (at.before.index < last && log_codec::decode_record(loaded.view().subspan(at.offset - begin), at.before,
                                                              next) == log_codec::record_verdict::ok) {
      at.pass(next);
    }
    verified.append(loaded.view().first(at.offset - begin));
    return verified;
  }

  /// Lets a disk thread wait for the device, instead of the next read().
  awaitable<void> load_ahead(file_place at, std::size_t bytes) const {
    const auto file = open(at.segment);
    if (file.is_open()) co_await read_ahead(file, at.offset, bytes);
  }

  /// Returns the records for another node that continue `before`; nothing after any error.
  [[nodiscard]] byte_buffer intact_after(const position& before, index_t last, std::size_t max_bytes) const {
    try {
      std::optional<file_place> at = before.index < last ? locate(before) : std::nullopt;
      return at ? read(*at, last, max_bytes) : byte_buffer();
    } catch (const system_error&) {
      return byte_buffer();  // that node asks another one
    }
  }

  /// Whether the damaged file proves that it had this encoded record at `at`, and so all records before it: by the
  /// chain, or by all other bytes.
  [[nodiscard]] bool had(const file_place& at, bytes_view encoded) const {
    const byte_buffer own = load(at, encoded.size());
    if (own.size() != encoded.size()) return false;
    const auto is_equal = [&](std::size_t from, std::size_t to) {
      return std::equal(own.data() + from, own.data() + to, encoded.data() + from);
    };
    constexpr std::size_t payload = log_format::record_header_bytes;
    constexpr std::size_t chain = payload - sizeof(std::uint64_t);
    return is_equal(chain, payload) || (is_equal(0, chain) && is_equal(payload, encoded.size()));
  }

  /// The last record before the next segment, as its header has it. The chain is 0 if that header is damaged.
  [[nodiscard]] std::optional<position> end_of_segment(const file_place& at) const {
    const index_t next = segments_around(at.before.index + 1).second;
    if (next == 0) return std::nullopt;
    const auto header = header_of(next);
    return header ? header->base : position{0, next - 1, 0};
  }

  /// Whether nothing that may have been a record follows `at`.
  [[nodiscard]] bool ends_at(file_place at) const {
    enter_next_segment(at);
    const auto header = header_of(at.segment);
    const contents whole = contents_of(at.segment);
    if (whole.bytes().size() < at.offset || whole.gaps_end > at.offset) return false;
    const bytes_view rest = whole.bytes().subspan(at.offset);
    const bool is_recycled = header && header->has(log_format::recycled);
    return (is_recycled ? log_codec::end_of_later_records(rest, at.before.index) : log_codec::end_of_nonzero(rest)) ==
           0;
  }

  /// Writes the bytes that the file has had there, so a crash can do no further harm. It writes before it suspends.
  awaitable<void> overwrite(const file_place& at, bytes_view records, sync_on where) {
    const std::string path = path_of(at.segment);
    error_code ec;
    auto file = env_.open(path, open_mode::read_write, ec);
    if (!ec) file.pwrite(at.offset, {&records, 1}, ec);
    if (!ec) ec = co_await file.datasync(where);
    if (ec) throw system_error(ec, "cannot repair " + path);
  }

  [[nodiscard]] bool exists(index_t segment) const { return open(segment).is_open(); }
  [[nodiscard]] bool has_segment() const { return segments_around(0).second != 0; }

  /// @return nothing if it is damaged or missing.
  [[nodiscard]] std::optional<segment_header> header_of(index_t segment) const {
    return segment_header::decode(load({segment, 0, position()}, log_format::segment_header_used).view());
  }
  /// A reader maps the header's padding too.
  [[nodiscard]] bool has_whole_header(index_t segment) const {
    const byte_buffer page = load({segment, 0, position()}, log_format::segment_header_bytes);
    return page.size() == log_format::segment_header_bytes && segment_header::decode(page.view());
  }
  /// The header of the next segment, or after 0 of the first one; nothing if it is damaged or missing.
  [[nodiscard]] std::optional<segment_header> header_after(index_t segment) const {
    const index_t next = segments_around(segment).second;
    const std::optional<segment_header> found = next == 0 ? std::nullopt : header_of(next);
    return found && found->first_index() == next ? found : std::nullopt;
  }

  /// The last record that is known to have been synced; {} if the watermark is damaged or missing.
  [[nodiscard]] position watermark() const {
    error_code ec;
    const auto file = env_.open(file_paths::join(directory_, log_files::watermark), open_mode::read, ec);
    std::array<std::byte, log_format::watermark_bytes> bytes{};
    if (!ec) (void)file.pread(0, bytes, ec);
    return log_codec::decode_watermark(bytes).value_or(position());
  }

 private:
  struct contents {
    typename Env::mapping mapped;
    std::vector<std::byte> salvaged;  // instead, if a page is unreadable
    std::size_t gaps_end = 0;

    [[nodiscard]] bytes_view bytes() const { return salvaged.empty() ? mapped.bytes() : bytes_view(salvaged); }
  };

  void enter_next_segment(file_place& at) const {
    if (exists(at.before.index + 1)) at = {at.before.index + 1, log_format::segment_header_bytes, at.before};
  }

  // The segment that may hold `index`, and the next one; 0: none.
  [[nodiscard]] std::pair<index_t, index_t> segments_around(index_t index) const {
    error_code ec;
    std::pair<index_t, index_t> found;
    for (const std::string& name : env_.list(directory_, ec)) {
      const index_t first = log_files::parse_segment_name(name);
      if (first <= index) found.first = std::max(found.first, first);
      if (first > index && (found.second == 0 || first < found.second)) found.second = first;
    }
    if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot list " + directory_);
    return found;
  }

  [[nodiscard]] typename Env::file open(index_t segment) const {
    error_code ec;
    auto file = env_.open(path_of(segment), open_mode::read, ec);
    if (ec != std::errc::no_such_file_or_directory) check(ec, segment);
    return file;
  }

  [[nodiscard]] contents contents_of(index_t segment) const {
    const auto file = open(segment);
    error_code ec;
    const std::uint64_t size = file.is_open() ? file.size(ec) : 0;
    contents whole;
    if (size != 0) whole.mapped = map_readable(file, size, ec);
    if (size != 0 && ec == std::errc::io_error) {
      whole.salvaged.resize(static_cast<std::size_t>(size));
      whole.gaps_end = read_around_damage(file, 0, whole.salvaged, ec).gaps_end;
    }
    check(ec, segment);
    return whole;
  }

  // Stops before an unreadable page. So a patch covers that whole page, and the kernel need not read it to write it.
  [[nodiscard]] byte_buffer load(const file_place& at, std::size_t most) const {
    const auto file = open(at.segment);
    error_code ec;
    const std::uint64_t size = file.is_open() ? file.size(ec) : 0;
    const auto count = static_cast<std::size_t>(std::min<std::uint64_t>(most, size - std::min(size, at.offset)));
    byte_buffer bytes;
    if (count != 0) bytes.resize(read_around_damage(file, at.offset, {bytes.extend(count), count}, ec).first_gap);
    check(ec, at.segment);
    return bytes;
  }

  void check(const error_code& ec, index_t segment) const {
    if (ec) throw system_error(ec, "cannot read " + path_of(segment));
  }

  Env& env_;
  const std::string directory_;
};

}  // namespace lockstep::detail
