// locked_directory: a log's directory as its one writer sees it. It owns the lock, the watermark file, the recycled
// files and the kept torn tails. It creates and removes files durably. Its functions return the file system's error.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/env/detail/disk_jobs.hpp"
#include "lockstep/env/replace_file.hpp"
#include "lockstep/log/detail/kept_tails.hpp"
#include "lockstep/log/directory.hpp"
#include "lockstep/log/options.hpp"

#include <memory>
#include <utility>

namespace lockstep::detail {

/// An environment may offer is_at(), which checks that a name still refers to an open file.
template <class Env>
concept checks_file_names = requires(const typename Env::file_lock& lock, const typename Env::file& file,
                                     const std::string& name) {
  lock.is_at(name);
  file.is_at(name, bytes_view());
};

/// A watermark is synced this long after it has moved. Until then, damage can pass for a torn tail after a power loss.
inline constexpr duration watermark_delay = std::chrono::seconds(1);

inline std::array<std::byte, log_format::watermark_bytes> encoded_watermark(const position& at) noexcept {
  std::array<std::byte, log_format::watermark_bytes> bytes;
  log_codec::encode_watermark(bytes.data(), at);
  return bytes;
}

template <environment Env>
class locked_directory {
 public:
  using file = typename Env::file;

  locked_directory(Env& env, std::string directory, const log_options& options)
      : env_(env),
        path_(std::move(directory)),
        lock_path_(path(file_paths::lock)),
        options_(options),
        watermark_syncs_(env.get_executor()) {}

  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  [[nodiscard]] std::string path(std::string_view name) const { return file_paths::join(path_, name); }
  /// Describes the last file that did not fit on the disk, as the end of an error message.
  [[nodiscard]] const std::string& shortage() const noexcept { return shortage_; }

  /// Creates the directory if it is missing, and locks it. @throws system_error
  void lock();
  void release() {
    watermark_ = std::make_shared<file>();
    lock_ = typename Env::file_lock();
  }
  /// Whether the path still leads to the directory that was locked.
  [[nodiscard]] bool is_in_place() const {
    if constexpr (checks_file_names<Env>) return lock_.is_at(lock_path_);
    return true;
  }

  // --- files

  awaitable<error_code> sync() { return env_.sync_directory(path_, options_.sync_where); }
  /// Writes and syncs `name`.tmp (D1). On a full disk it removes that file, and retries without the recycled files
  /// and then without kept torn tails.
  /// @param opened  if not null, receives the open file.
  awaitable<error_code> write_temporary(std::string name, std::span<const bytes_view> content,
                                        std::shared_ptr<file>* opened = nullptr);
  /// Durably renames `name`.tmp to `name`.
  awaitable<error_code> publish(std::string_view name) {
    return publish_file(env_, temporary_path(name), path(name), options_.sync_where);
  }
  awaitable<error_code> remove_and_sync(std::string name);
  /// The same for a file whose content need not reach the disk.
  awaitable<error_code> discard_and_sync(std::string name);
  /// Removes all segments and all temporary and recycled files. Does not sync.
  error_code remove_segments();

  // --- watermark

  void open_watermark(error_code& ec) { *watermark_ = env_.open(path(log_files::watermark), open_mode::create, ec); }
  /// Does not sync and ignores errors: the watermark is a lower bound, so an older one is still true.
  void write_watermark(const position& synced);
  /// Writes and syncs records up to `last`, and writes the watermark in the same job.
  awaitable<error_code> sync_and_mark(file& segment, std::uint64_t offset, std::span<const bytes_view> records,
                                      position last);
  /// Writes and syncs the watermark. Reads `synced` when it is awaited.
  awaitable<error_code> store_watermark(const position& synced);
  [[nodiscard]] bool is_watermark_synced() const noexcept { return is_watermark_synced_; }
  /// Syncs what write_watermark() has written, if anything. After a refused write or on a full disk it returns no
  /// error, and the watermark stays unsynced.
  awaitable<error_code> sync_watermark();

  // --- torn tails

  [[nodiscard]] kept_tails<Env> tails() const { return kept_tails<Env>(env_, path_); }
  /// Durably keeps a copy of the torn tail, and sets `name` to its file. A full disk is no error.
  awaitable<error_code> keep_torn_tail(const log_directory& found, const recovery_report& report, std::string& name);

  // --- recycled files

  void adopt_recycled(const std::vector<std::string>& names) { recycled_ = names; }
  [[nodiscard]] bool can_recycle() const noexcept {
    return !saves_space_ && recycled_.size() < options_.recycled_segments;
  }
  [[nodiscard]] bool saves_space() const noexcept { return saves_space_; }
  void save_space(bool saves) {
    saves_space_ = saves;
    if (saves) (void)remove_recycled();
  }
  /// Takes a segment out of the log and keeps its file for reuse.
  awaitable<error_code> recycle(index_t first_index);
  /// Renames a recycled file to `to`. Returns false if there is none, or on an error.
  bool reuse_recycled(const std::string& to, error_code& ec);
  /// Returns whether there were any.
  bool remove_recycled();

 private:
  [[nodiscard]] std::string temporary_path(std::string_view name) const {
    return path(name).append(file_paths::temporary_suffix);
  }
  void describe_shortage(const std::string& name, std::uint64_t bytes);

  Env& env_;
  const std::string path_;
  const std::string lock_path_;
  const log_options& options_;
  typename Env::file_lock lock_;
  std::shared_ptr<file> watermark_ = std::make_shared<file>();  // shared with a job in progress
  position marked_;                                             // the watermark's latest value
  bool is_watermark_written_ = false;                           // the file has marked_, and no sync has lost that
  bool is_watermark_synced_ = true;
  gate watermark_syncs_;  // a lock: only one of two concurrent syncs might report a lost write (F1)
  std::vector<std::string> recycled_;
  std::string shortage_;
  bool saves_space_ = false;
};

template <environment Env>
void locked_directory<Env>::lock() {
  error_code ec;
  (void)env_.list(path_, ec);
  if (ec == std::errc::no_such_file_or_directory) env_.create_directory(path_, ec);
  if (ec) throw system_error(ec, "cannot open log directory " + path_);
  lock_ = env_.lock(lock_path_, ec);
  if (ec == errc::log_locked) {
    throw system_error(ec, "log directory " + path_ + " is locked by pid " + std::to_string(lock_.holder_pid()));
  }
  if (ec) throw system_error(ec, "cannot lock log directory " + path_);
}

// --- files

template <environment Env>
awaitable<error_code> locked_directory<Env>::write_temporary(std::string name, std::span<const bytes_view> content,
                                                             std::shared_ptr<file>* opened) {
  const std::string temporary = temporary_path(name);
  std::uint64_t bytes = 0;
  for (const bytes_view part : content) bytes += part.size();
  error_code ec;
  do {
    auto target = std::make_shared<file>(env_.open(temporary, open_mode::truncate, ec));
    if (!ec && bytes != 0) target->allocate(0, bytes, ec);
    if (ec == std::errc::not_supported) ec.clear();
    if (!ec) ec = co_await target->pwrite_datasync(0, content, options_.sync_where);
    if (!ec && opened) *opened = std::move(target);
    target.reset();
    error_code ignored;
    if (is_disk_full(ec)) env_.remove(temporary, ignored);
  } while (is_disk_full(ec) && (remove_recycled() || tails().make_room(bytes)));
  if (is_disk_full(ec)) describe_shortage(name, bytes);
  co_return ec;
}

template <environment Env>
void locked_directory<Env>::describe_shortage(const std::string& name, std::uint64_t bytes) {
  const auto rounded_up = [](std::uint64_t count) {
    const bool large = count >= std::uint64_t{10} << 20;
    const std::uint64_t unit = std::uint64_t{1} << (large ? 20 : 10);
    return std::to_string((count + unit - 1) / unit) + (large ? " MiB" : " KiB");
  };
  shortage_ = ": " + name + " needs " + rounded_up(bytes);
  if constexpr (requires { watermark_->free_space(); }) {
    if (const std::optional<std::uint64_t> free = watermark_->free_space()) {
      shortage_ += ", and " + rounded_up(*free) + " are free";
    }
  }
}

template <environment Env>
awaitable<error_code> locked_directory<Env>::remove_and_sync(std::string name) {
  error_code ec;
  env_.remove(path(name), ec);
  if (ec) co_return ec;
  co_return co_await sync();
}

template <environment Env>
awaitable<error_code> locked_directory<Env>::discard_and_sync(std::string name) {
  if constexpr (requires(error_code & ec) { env_.discard(name, ec); }) {
    error_code ec;
    env_.discard(path(name), ec);
    if (!ec) ec = co_await sync();
    co_return ec;
  } else {
    co_return co_await remove_and_sync(std::move(name));
  }
}

template <environment Env>
error_code locked_directory<Env>::remove_segments() {
  recycled_.clear();
  error_code ec;
  const std::vector<std::string> names = env_.list(path_, ec);
  for (const std::string& name : names) {
    // Recycled files go too: their indexes need not be lower than the new ones (P2).
    const bool old = log_files::parse_segment_name(name) != 0 || name.ends_with(log_files::recycled_suffix) ||
                     name.ends_with(file_paths::temporary_suffix);
    if (old && !ec) env_.remove(path(name), ec);
  }
  return ec;
}

// --- watermark

template <environment Env>
void locked_directory<Env>::write_watermark(const position& synced) {
  is_watermark_synced_ = false;
  if (is_watermark_written_ && marked_ == synced) return;
  marked_ = synced;
  const auto bytes = encoded_watermark(synced);
  const bytes_view view(bytes);
  error_code ec;
  watermark_->pwrite(0, {&view, 1}, ec);
  is_watermark_written_ = !ec;
}

template <environment Env>
awaitable<error_code> locked_directory<Env>::sync_and_mark(file& segment, std::uint64_t offset,
                                                           std::span<const bytes_view> records, position last) {
  const std::shared_ptr<file> watermark = watermark_;
  const auto bytes = encoded_watermark(last);
  const bool was_written = is_watermark_written_;  // otherwise sync_watermark() may write an older one meanwhile
  error_code unmarked;
  const error_code ec =
      co_await sync_then_write(segment, offset, records, options_.sync_where, *watermark, bytes_view(bytes), unmarked);
  if (ec) co_return ec;
  marked_ = last;
  is_watermark_written_ = was_written && !unmarked;
  is_watermark_synced_ = false;
  co_return ec;
}

template <environment Env>
awaitable<error_code> locked_directory<Env>::store_watermark(const position& synced) {
  if (!watermark_syncs_.empty()) co_await watermark_syncs_.join();
  const gate::holder exclusive(watermark_syncs_);
  marked_ = synced;
  is_watermark_written_ = is_watermark_synced_ = true;  // or the log fails
  const auto bytes = encoded_watermark(synced);
  const bytes_view view(bytes);
  co_return co_await watermark_->pwrite_datasync(0, std::span(&view, 1), options_.sync_where);
}

// After a failed write or sync it writes again. It does so here and not on a disk thread, where it could undo a later
// write.
template <environment Env>
awaitable<error_code> locked_directory<Env>::sync_watermark() {
  if (!watermark_syncs_.empty()) co_await watermark_syncs_.join();
  if (is_watermark_synced_) co_return error_code();
  const gate::holder exclusive(watermark_syncs_);
  write_watermark(marked_);
  if (!is_watermark_written_) co_return error_code();
  is_watermark_synced_ = true;
  const error_code ec = co_await watermark_->datasync(options_.sync_where);
  if (!is_disk_full(ec)) co_return ec;
  is_watermark_written_ = is_watermark_synced_ = false;
  co_return error_code();
}

// --- torn tails

template <environment Env>
awaitable<error_code> locked_directory<Env>::keep_torn_tail(const log_directory& found, const recovery_report& report,
                                                            std::string& name) {
  const kept_tails<Env> kept = tails();
  error_code ec;
  const std::vector<std::byte> tail = kept.read_tail(found, report, ec);
  if (ec) co_return ec;
  const bytes_view content(tail);
  name = kept.name_for(content);
  ec = co_await write_temporary(name, std::span(&content, 1));
  if (!ec) ec = co_await publish(name);
  if (!ec) kept.remove_surplus();
  co_return is_disk_full(ec) ? error_code() : ec;
}

// --- recycled files

template <environment Env>
awaitable<error_code> locked_directory<Env>::recycle(index_t first_index) {
  std::string kept = log_files::numbered(first_index, log_files::recycled_suffix);
  error_code ec;
  env_.rename(path(log_files::segment_name(first_index)), path(kept), ec);
  if (!ec) ec = co_await sync();
  if (!ec) recycled_.push_back(std::move(kept));
  co_return ec;
}

template <environment Env>
bool locked_directory<Env>::reuse_recycled(const std::string& to, error_code& ec) {
  if (recycled_.empty()) return false;
  const std::string old = std::move(recycled_.back());
  recycled_.pop_back();
  env_.rename(path(old), to, ec);
  return !ec;
}

template <environment Env>
bool locked_directory<Env>::remove_recycled() {
  const std::vector<std::string> names = std::exchange(recycled_, {});
  error_code ignored;
  for (const std::string& name : names) env_.remove(path(name), ignored);
  return !names.empty();
}

}  // namespace lockstep::detail
