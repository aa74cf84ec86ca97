// Writes and reads a large file in pieces, so that other coroutines run in between.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/env/replace_file.hpp"
#include "lockstep/state/state_machine.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

#include <algorithm>
#include <functional>
#include <memory>

namespace lockstep {

/// Reads bytes in memory. It suspends after each 128 KiB.
class snapshot_reader final : public replicated::snapshot_source {
 public:
  static constexpr std::size_t piece_bytes = 128 << 10;
  /// Gets the bytes that were read since its last call.
  using pause = std::function<awaitable<void>(bytes_view)>;

  /// Reads `bytes`, which must outlive this.
  /// @param on_pause  replaces the plain suspension.
  explicit snapshot_reader(bytes_view bytes, pause on_pause = {})
      : rest_(bytes), paused_at_(bytes.data()), between_(std::move(on_pause)) {}

  /// The bytes that have not been read yet.
  [[nodiscard]] bytes_view rest() const noexcept { return rest_; }

  /// Returns the next bytes without copying them: at most `count`, and none only at the end.
  awaitable<bytes_view> take(std::size_t count) {
    if (const bytes_view done(paused_at_, rest_.data()); done.size() >= piece_bytes) {
      paused_at_ = rest_.data();
      const auto executor = co_await this_coro::executor;
      if (between_) co_await between_(done);
      co_await asio::post(executor, use_awaitable);
    }
    const bytes_view taken = rest_.first(std::min({count, piece_bytes, rest_.size()}));
    rest_ = rest_.subspan(taken.size());
    co_return taken;
  }
  awaitable<std::size_t> read(mutable_bytes buffer) override {
    const bytes_view taken = co_await take(buffer.size());
    std::copy(taken.begin(), taken.end(), buffer.begin());
    co_return taken.size();
  }

 private:
  bytes_view rest_;
  const std::byte* paused_at_;
  const pause between_;
};

/// A sink with a buffer. To write without suspending, append to pending(), and call flush() once it is_full().
class snapshot_writer : public replicated::snapshot_sink {
 public:
  /// The bytes that the next flush() writes.
  [[nodiscard]] byte_buffer& pending() noexcept { return pending_; }
  /// Whether pending() has reached the size of a piece. It can still grow.
  [[nodiscard]] bool is_full() const noexcept { return pending_.size() >= piece_bytes_; }
  /// Makes the pending bytes durable. @throws system_error.
  virtual awaitable<void> flush() = 0;
  /// Lets a file that cannot fit fail before it has filled the disk. @throws system_error.
  virtual void reserve(std::uint64_t bytes) = 0;

  awaitable<void> write(bytes_view bytes) final {
    while (!bytes.empty()) {
      const std::size_t count = std::min(bytes.size(), piece_bytes_);
      pending_.append(bytes.first(count));
      bytes = bytes.subspan(count);
      if (is_full()) co_await flush();
    }
  }

 protected:
  explicit snapshot_writer(std::size_t piece_bytes) : piece_bytes_(piece_bytes) {}
  ~snapshot_writer() = default;

 private:
  const std::size_t piece_bytes_;
  byte_buffer pending_;
};

/// A file that gets its name once it is whole (D1). Each piece is synced, so that no long sync delays the log's.
/// An error removes the file. After a crash or a cancellation it remains.
template <environment Env>
class basic_new_file final : public snapshot_writer {
 public:
  static constexpr std::size_t usual_piece_bytes = 1 << 20;

  /// Opens the file under its temporary name.
  /// @throws system_error.
  basic_new_file(Env& env, std::string temporary, std::size_t piece_bytes = usual_piece_bytes,
                 open_mode mode = open_mode::truncate)
      : snapshot_writer(piece_bytes), env_(env), path_(std::move(temporary)) {
    error_code ec;
    file_ = env.open(path_, mode, ec);
    check(ec);
  }

  /// Continues a file that was opened for read_write, after so many of its bytes. @throws system_error.
  awaitable<void> keep_front(std::uint64_t bytes) {
    error_code ec;
    file_.truncate(bytes, ec);
    while (!ec && size_ < bytes) {
      const auto count = static_cast<std::size_t>(std::min<std::uint64_t>(bytes - size_, usual_piece_bytes));
      const mutable_bytes piece(pending().extend(count), count);
      hash_.add(piece.first(file_.pread(size_, piece, ec)));
      size_ += count;
      pending().clear();
      co_await asio::post(env_.get_executor(), use_awaitable);
    }
    check(ec);
  }
  awaitable<void> flush() override {
    const bytes_view piece = pending().view();
    hash_.add(piece);
    const error_code ec = co_await file_.pwrite_datasync(size_, {&piece, 1}, sync_on::disk_thread);
    size_ += piece.size();
    pending().clear();
    check(ec);
  }
  void reserve(std::uint64_t bytes) override {
    error_code ec;
    file_.allocate(0, bytes, ec);
    if (is_disk_full(ec)) check(ec);  // without reservations, the writes notice a full disk
  }
  /// Ends the content with the XXH3-64 of all its bytes.
  void append_check() {
    hash_.add(pending().view());
    field_writer(pending()).number(hash_.result());
  }
  /// The number of bytes in the file, without those that are pending.
  [[nodiscard]] std::uint64_t size() const noexcept { return size_; }
  /// The XXH3-64 of the bytes in the file, before append_check().
  [[nodiscard]] std::uint64_t hash() const noexcept { return hash_.result(); }

  /// Gives the file its final name. Call it after flush(). The name is durable once its directory is synced.
  /// @throws system_error.
  void rename(const std::string& path) {
    error_code ec;
    env_.rename(path_, path, ec);
    check(ec);
  }
  /// Closes the file and deletes its temporary name. Errors are ignored.
  void remove() {
    error_code ignored;
    file_ = typename Env::file();
    env_.remove(path_, ignored);
  }

 private:
  void check(const error_code& ec) {
    if (ec) remove();
    if (ec) throw system_error(ec, "cannot write " + path_);
  }

  Env& env_;
  const std::string path_;
  typename Env::file file_;
  std::uint64_t size_ = 0;
  xxh3_stream hash_;
};

/// Maps a whole file. @return null if it is missing. @throws system_error.
template <environment Env>
std::shared_ptr<const typename Env::mapping> map_file(Env& env, const std::string& path) {
  error_code ec;
  const typename Env::file from = env.open(path, open_mode::read, ec);
  if (ec == std::errc::no_such_file_or_directory) return nullptr;
  const std::uint64_t size = ec ? 0 : from.size(ec);
  const auto mapped = std::make_shared<typename Env::mapping>();
  if (!ec && size != 0) *mapped = from.map(0, size, ec);
  if (ec) throw system_error(ec, "cannot read " + path);
  return mapped;
}

/// Makes the names in `directory` durable (D2). @throws system_error.
template <environment Env>
awaitable<void> sync_names(Env& env, std::string directory) {
  const error_code ec = co_await env.sync_directory(directory, sync_on::disk_thread);
  if (ec) throw system_error(ec, "cannot sync " + directory);
}

}  // namespace lockstep
