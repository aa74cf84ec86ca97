// snapshot_files: the snapshot of a data directory. A new one is written to a temporary file in pieces while the state
// keeps changing, and is renamed when it is complete and durable (D1).
#pragma once

#include "cityhall/frozen_state.hpp"

#include <lockstep/base/errors.hpp>
#include <lockstep/base/paths.hpp>
#include <lockstep/env/env.hpp>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::cityhall {

inline std::string snapshot_path(const std::string& directory) { return directory + "/snapshot"; }

template <environment Env>
class basic_snapshot_files {
 public:
  /// @param env  outlives this.
  basic_snapshot_files(Env& env, std::string directory, std::size_t piece_bytes)
      : env_(env), directory_(std::move(directory)), piece_bytes_(piece_bytes) {}

  [[nodiscard]] std::string path() const { return snapshot_path(directory_); }

  /// Removes the temporary files of interrupted writes, whose space the log may need.
  void remove_leftovers() {
    drop(written());
    drop(arriving());
  }

  [[nodiscard]] bool has_room_for(std::uint64_t bytes) {
    const std::string name = directory_ + "/room.tmp";
    std::error_code ec;
    typename Env::file probe = open_with_room(name, bytes, ec);
    probe = typename Env::file();
    drop(name);
    return !ec;
  }

  /// @return null when there is none. @throws system_error
  [[nodiscard]] std::shared_ptr<typename Env::mapping> map() const { return map(path()); }

  /// Writes `state` to a temporary file. The state may change meanwhile.
  /// @param frozen  made from the state without suspending since; must see each change until this completes.
  /// @param wanted  is called after each piece; false aborts.
  /// @return the file system's error or operation_aborted; then the temporary file is removed.
  awaitable<std::error_code> write(frozen_state& frozen, std::function<bool()> wanted) {
    const std::string name = written();
    std::error_code ec;
    typename Env::file to = open_with_room(name, frozen.bytes(), ec);
    byte_buffer piece;
    std::uint64_t offset = 0;
    for (bool more = true; more && !ec;) {
      piece.clear();
      more = frozen.write(piece, piece_bytes_);
      ec = co_await append(to, offset, piece.view());
      if (!ec && !wanted()) ec = asio::error::operation_aborted;
    }
    to = typename Env::file();
    if (ec) drop(name);
    co_return ec;
  }

  /// Renames the file of write() into place. The new name is durable after sync().
  [[nodiscard]] std::error_code publish() { return publish(written()); }

  awaitable<std::error_code> sync() { co_return co_await env_.sync_directory(directory_, sync_on::disk_thread); }

  /// Removes the snapshot durably (D3).
  awaitable<std::error_code> remove() {
    std::error_code ec;
    env_.remove(path(), ec);
    if (ec == std::errc::no_such_file_or_directory) ec.clear();
    if (!ec) ec = co_await env_.sync_directory(directory_, sync_on::disk_thread);
    co_return ec;
  }

  // --- a leader's snapshot

  /// Reserves the space, so that a snapshot that does not fit is refused before it is sent.
  [[nodiscard]] std::error_code begin_arrival(std::uint64_t size) {
    std::error_code ec;
    arriving_offset_ = 0;
    arriving_piece_.clear();
    arriving_file_ = open_with_room(arriving(), size, ec);
    if (ec) drop_arrival();
    return ec;
  }
  awaitable<std::error_code> arrive(bytes_view bytes) {
    arriving_piece_.append(bytes);
    std::error_code ec;
    if (arriving_piece_.size() >= piece_bytes_) ec = co_await store_arrived();
    co_return ec;
  }
  /// @return the durable and verified snapshot; or null, with corrupt or the file system's error in `ec`.
  awaitable<std::shared_ptr<typename Env::mapping>> end_arrival(std::error_code& ec) {
    ec = co_await store_arrived();
    std::shared_ptr<typename Env::mapping> mapped;
    if (!ec) mapped = map(arriving());
    if (mapped && !read_snapshot_summary(mapped->bytes())) ec = errc::corrupt;
    if (ec) mapped = nullptr;
    co_return mapped;
  }
  /// Renames the received file into place. The new name is durable after sync().
  [[nodiscard]] std::error_code publish_arrival() {
    arriving_file_ = typename Env::file();
    return publish(arriving());
  }
  void drop_arrival() {
    if (!arriving_file_.is_open()) return;
    arriving_file_ = typename Env::file();
    arriving_piece_ = byte_buffer();
    drop(arriving());
  }

 private:
  [[nodiscard]] std::string written() const { return path() + std::string(file_paths::temporary_suffix); }
  [[nodiscard]] std::string arriving() const { return path() + ".arriving"; }

  void drop(const std::string& name) {
    std::error_code ignored;  // a file that remains is removed at the next start
    env_.remove(name, ignored);
  }

  typename Env::file open_with_room(const std::string& name, std::uint64_t bytes, std::error_code& ec) {
    typename Env::file to = env_.open(name, open_mode::truncate, ec);
    if (ec) return to;
    to.allocate(0, bytes, ec);
    if (!is_disk_full(ec)) ec.clear();  // without reservation, the writes detect a full disk
    return to;
  }

  // Syncs each piece on the disk thread (D1), so that neither the node nor the log's syncs wait long.
  static awaitable<std::error_code> append(typename Env::file& to, std::uint64_t& offset, bytes_view piece) {
    const std::error_code ec = co_await to.pwrite_datasync(offset, {&piece, 1}, sync_on::disk_thread);
    offset += piece.size();
    co_return ec;
  }
  awaitable<std::error_code> store_arrived() {
    const std::error_code ec = co_await append(arriving_file_, arriving_offset_, arriving_piece_.view());
    arriving_piece_.clear();
    co_return ec;
  }

  std::error_code publish(const std::string& name) {
    std::error_code ec;
    env_.rename(name, path(), ec);
    if (ec) drop(name);
    return ec;
  }

  [[nodiscard]] std::shared_ptr<typename Env::mapping> map(const std::string& name) const {
    std::error_code ec;
    const typename Env::file from = env_.open(name, open_mode::read, ec);
    if (ec == std::errc::no_such_file_or_directory) return nullptr;
    std::uint64_t size = 0;
    if (!ec) size = from.size(ec);
    auto mapped = std::make_shared<typename Env::mapping>();
    if (!ec) *mapped = from.map(0, size, ec);
    if (ec) throw std::system_error(ec, "cannot read " + name);
    return mapped;
  }

  Env& env_;
  const std::string directory_;
  const std::size_t piece_bytes_;
  typename Env::file arriving_file_;
  byte_buffer arriving_piece_;
  std::uint64_t arriving_offset_ = 0;
};

}  // namespace lockstep::cityhall
