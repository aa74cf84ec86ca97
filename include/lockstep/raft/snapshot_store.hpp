// A Raft node's snapshots on disk.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/log/directory.hpp"
#include "lockstep/raft/snapshot_format.hpp"

#include <algorithm>
#include <array>
#include <cassert>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::raft {

/// Identifies a snapshot, for example in a leader's offer.
struct snapshot_id {
  position at;                 ///< the last record that it covers
  std::uint64_t bytes = 0;     ///< the size of its file
  std::uint64_t checksum = 0;  ///< covers the whole file

  friend bool operator==(const snapshot_id&, const snapshot_id&) = default;
};

/// What the header and the trailer of a snapshot say about it.
struct snapshot_info {
  snapshot_id id;
  configuration config;           ///< in force at id.at
  std::uint64_t state_bytes = 0;  ///< the size of the state machine's data
  group_id group = 0;             ///< 0: not known
};

/// The size of a snapshot's blocks, and how its file is synced.
struct snapshot_options {
  std::uint32_t block_bytes = 64u << 10;  ///< at most snapshot_format::max_block_bytes
  std::uint64_t sync_bytes = 1u << 20;    ///< sync after this many bytes, so that the log's syncs are not delayed
  sync_on sync_where = sync_on::disk_thread;
};

/// A node's snapshots of its state machine, in a directory of their own.
///
/// @code
///   auto store = co_await snapshot_store::open(env, "/var/lib/me/snapshots");
///   if (const auto newest = store->newest()) restore(*store->read(newest->id.at.index));
///
///   auto writer = store->begin(applied, config);       // write one
///   co_await writer->write(bytes);                     // any number of times
///   co_await writer->finish();                         // only now is it the newest
///   co_await store->remove_older(2);                   // and the log may be compacted
///
///   auto reader = store->read(index);                  // stream one to a follower
///   for (auto offset = accepted.offset; offset < reader->info().id.bytes;) {
///     const bytes_view bytes = reader->chunk(offset);
///     co_await send(chunk, offset, bytes);
///     offset += bytes.size();
///   }
///
///   auto receiver = co_await store->receive(offered);  // receive one from a leader
///   accept_from(receiver->offset());
///   co_await receiver->write(chunk.offset, chunk.bytes);
///   if (receiver->complete()) co_await receiver->finish();
/// @endcode
///
/// Neither side holds more than one block in memory. raft/snapshot_format.hpp has the format of the files:
///
/// @code{.unparsed}
///   00000000000000000040.snap   the snapshot of all records up to 40: complete, and synced before it got this name
///   00000000000000000040.tmp    being written; removed after a crash
///   00000000000000000040.part   being received: it has its final size and its trailer, which identifies the
///                               snapshot. The blocks that verify need not be sent again.
/// @endcode
///
/// Guarantees. After finish() a snapshot survives any crash intact, or newest() or the reader reports the damage. A
/// failed sync makes the store read-only (log_failed). A full disk leaves it unchanged.
///
/// Limits. The store takes no lock; the node's lock covers it. A damaged block is detected only when it is read.
///
/// One writer, one receiver and any number of readers may be active at once. They may outlive the store, and then no
/// longer change the disk.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_snapshot_store {
  struct passkey {};
  struct shared;
  class file_parts;

 public:
  class writer;
  class reader;
  class receiver;

  /// Opens the store in `directory`, which is created if missing (its parent must exist). Verifies headers and
  /// trailers, and removes unfinished files that cannot be resumed. If a snapshot is damaged, it changes nothing.
  /// @param env  must outlive the store.
  /// @throws the file system's error.
  static awaitable<std::unique_ptr<basic_snapshot_store>> open(Env& env, std::string directory,
                                                               snapshot_options options = {});

  /// Only open() can call this constructor.
  basic_snapshot_store(passkey, Env& env, std::string directory, const snapshot_options& options)
      : shared_(std::make_shared<shared>(shared{&env, std::move(directory), options, {}, {}})) {}
  basic_snapshot_store(const basic_snapshot_store&) = delete;
  basic_snapshot_store& operator=(const basic_snapshot_store&) = delete;
  ~basic_snapshot_store() { shared_->env = nullptr; }

  /// The newest snapshot; nothing when there is none.
  /// @throws system_error: corrupt, naming the file, when it is damaged.
  [[nodiscard]] std::optional<snapshot_info> newest() const { return newest_before(~index_t{0}); }
  /// The newest snapshot before `index`: a fallback when a newer one is damaged.
  [[nodiscard]] std::optional<snapshot_info> newest_before(index_t index) const;

  /// Begins the snapshot that covers all records up to `last`, where `config` is in force.
  /// @throws log_failed, or the file system's error.
  std::unique_ptr<writer> begin(position last, configuration config, group_id group = 0);

  /// Opens the snapshot at `index`. @throws corrupt, naming the file; no_such_file_or_directory.
  std::unique_ptr<reader> read(index_t index) const;

  /// Begins or resumes receiving a snapshot, and removes the partial file of any other. Resuming reads, verifies and
  /// rewrites the bytes that have already arrived.
  /// @throws malformed (too small for a snapshot), log_failed, or the file system's error; no_space_on_device if the
  ///   whole snapshot does not fit.
  awaitable<std::unique_ptr<receiver>> receive(snapshot_id id);

  /// Removes the snapshots older than the newest `count` good ones, oldest first. @param count  not 0.
  /// @throws log_failed, or the file system's error.
  awaitable<void> remove_older(std::size_t count);

  /// The folder that holds the snapshot files.
  [[nodiscard]] const std::string& directory() const noexcept { return shared_->directory; }
  /// The error of the failed sync, if there was one.
  [[nodiscard]] const error_code& failure() const noexcept { return shared_->failure; }

 private:
  using file = typename Env::file;
  using file_ptr = std::shared_ptr<file>;  // a disk thread may be the last owner

  static constexpr std::string_view suffix = ".snap";
  static constexpr std::string_view part_suffix = ".part";

  struct entry {
    index_t index = 0;
    std::optional<snapshot_info> good;
    std::string damage;  // describes the damage, unless `good` is set
  };

  struct shared {
    Env* env;  // null when the store is gone
    std::string directory;
    snapshot_options options;
    std::vector<entry> entries;  // sorted by index
    error_code failure;
    bool writing = false;
    bool receiving = false;

    [[nodiscard]] std::string path(std::string_view name) const { return file_paths::join(directory, name); }
    [[nodiscard]] std::string path(index_t index, std::string_view of) const {
      return path(log_files::numbered(index, of));
    }
    void throw_if_failed() const;
    void remove_quietly(const std::string& name) noexcept;
    awaitable<error_code> sync(file_ptr of);
    awaitable<error_code> sync_directory();
    awaitable<void> publish(file_ptr of, std::string from, snapshot_info info);
  };

  static index_t parse_name(std::string_view name, std::string_view of) noexcept;
  static entry examine(file_parts& parts, index_t index);

  std::shared_ptr<shared> shared_;
};

using snapshot_store = basic_snapshot_store<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_snapshot_store<real::env>;
#endif

/// Reads and verifies a snapshot file one part at a time: the header, then each block.
template <environment Env>
class basic_snapshot_store<Env>::file_parts {
 public:
  /// Reads nothing yet. `path` names the file in errors.
  file_parts(file_ptr source, std::string path) : file_(std::move(source)), path_(std::move(path)) {}

  enum class verdict { good, bad, incomplete };

  /// @param end  how far the file is written.
  verdict load_header(std::uint64_t end, std::uint64_t file_bytes);
  /// Reads a block into bytes(). @return whether it matches its check.
  [[nodiscard]] bool load_block(std::uint64_t block);
  /// Reads the end of a file of that size. @return nothing if the trailer is invalid.
  [[nodiscard]] std::optional<snapshot_format::trailer> load_trailer(std::uint64_t file_bytes);

  /// The raw bytes of the last loaded part; valid until the next load.
  [[nodiscard]] bytes_view bytes() const noexcept { return buffer_.view().subspan(skipped_); }
  /// The check of the last loaded part.
  [[nodiscard]] std::uint64_t check() const noexcept {
    return load_le<std::uint64_t>(buffer_.data() + buffer_.size() - snapshot_format::check_bytes);
  }
  /// The result of a successful load_header().
  [[nodiscard]] const snapshot_format::header& header() const noexcept { return header_; }
  /// The offsets of the blocks, after a successful load_header().
  [[nodiscard]] const snapshot_format::geometry& where() const noexcept { return where_; }
  /// The open file, which a receiver also writes to.
  [[nodiscard]] const file_ptr& handle() const noexcept { return file_; }
  /// The name of the file in errors.
  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  /// Combines the loaded header with the trailer's checksum.
  [[nodiscard]] snapshot_info info(std::uint64_t checksum) const {
    return {{header_.at, where_.file_bytes, checksum}, header_.config, where_.state_bytes(), header_.group};
  }
  /// Makes the error for damage in this file, without throwing it.
  [[nodiscard]] system_error corrupt(const std::string& reason) const {
    return {make_error_code(errc::corrupt), path_ + ": " + reason + "; nothing was changed"};
  }

 private:
  bool load(std::uint64_t begin, std::uint64_t end);

  file_ptr file_;
  std::string path_;
  snapshot_format::header header_;
  snapshot_format::geometry where_;
  byte_buffer buffer_;
  std::size_t skipped_ = 0;  // the bytes in buffer_ before the part
};

/// Writes one snapshot. The file is removed if the writer is destroyed before finish() completes, or if a write fails.
/// After such a failure every call throws closed.
template <environment Env>
class basic_snapshot_store<Env>::writer {
 public:
  /// Only basic_snapshot_store::begin() can call this constructor.
  writer(passkey, std::shared_ptr<shared> store, position last, configuration config, group_id group);
  writer(const writer&) = delete;
  writer& operator=(const writer&) = delete;
  ~writer() {
    abandon();
    of_->writing = false;
  }

  /// Appends `state`, which must stay valid until it completes.
  /// @throws log_failed, or the file system's error: no_space_on_device.
  /// Cancellation: `state` has been appended.
  awaitable<void> write(bytes_view state);

  /// Makes the snapshot durable and renames it to its final name.
  /// Cancellation: not honoured once the sync has begun.
  awaitable<snapshot_info> finish();

 private:
  friend class basic_snapshot_store;

  void begin();
  void put(std::span<const bytes_view> parts);
  void put_block(bytes_view state);
  void throw_if_closed() const;
  void abandon() noexcept;

  std::shared_ptr<shared> of_;
  const snapshot_format::header header_;
  const std::string path_;
  file_ptr file_;  // null once finished or abandoned
  byte_buffer pending_;
  std::uint64_t check_ = 0;  // the check of the last part
  std::uint64_t end_ = 0;    // the bytes written to the file
  std::uint64_t synced_ = 0;
  std::uint64_t state_bytes_ = 0;
};

/// Reads one snapshot, which stays readable when it is removed. Every byte that it returns is verified.
/// Blocks for as long as it takes to read a block.
template <environment Env>
class basic_snapshot_store<Env>::reader {
 public:
  /// Only basic_snapshot_store::read() can call this constructor.
  reader(passkey, file_parts parts, snapshot_info info) : parts_(std::move(parts)), info_(std::move(info)) {}

  /// The position, the members and the sizes of the snapshot that is being read.
  [[nodiscard]] const snapshot_info& info() const noexcept { return info_; }

  /// Reads the next bytes of the state. @return their number; less than `buffer` holds only at the end.
  /// @throws corrupt, naming the file, or the file system's error.
  std::size_t read(mutable_bytes buffer);

  /// Returns the file's bytes from `offset`, which must be below info().id.bytes, to the end of that block, header or
  /// trailer. Never empty; at most snapshot_format::max_header_bytes, or a block and its check.
  /// Valid until the next call. @throws as read().
  bytes_view chunk(std::uint64_t offset);

 private:
  bytes_view load(std::uint64_t block);

  file_parts parts_;
  snapshot_info info_;
  std::optional<std::uint64_t> loaded_;  // the block that parts_ holds
  std::array<std::byte, snapshot_format::trailer_bytes> trailer_;
  std::uint64_t read_ = 0;  // the bytes of the state that read() has returned
};

/// Receives one snapshot. If it is destroyed early, the next receive() resumes from the bytes that arrived.
template <environment Env>
class basic_snapshot_store<Env>::receiver {
 public:
  /// Only basic_snapshot_store::receive() can call this constructor.
  receiver(passkey, std::shared_ptr<shared> store, const snapshot_id& id);
  receiver(const receiver&) = delete;
  receiver& operator=(const receiver&) = delete;
  ~receiver() { of_->receiving = false; }

  /// The snapshot that was offered, against which the arriving bytes are verified.
  [[nodiscard]] const snapshot_id& id() const noexcept { return id_; }
  /// The offset of the next expected byte.
  [[nodiscard]] std::uint64_t offset() const noexcept { return offset_; }
  /// Whether the whole file has arrived, so that finish() may be called.
  [[nodiscard]] bool complete() const noexcept { return offset_ == id_.bytes; }
  /// The snapshot's group. @pre complete(), and finish() was not called.
  [[nodiscard]] group_id group() const noexcept { return parts_->header().group; }

  /// Writes the next bytes of the file. They must stay valid until this completes.
  /// @param offset  must be offset().
  /// @throws malformed, and nothing has changed; corrupt if the bytes do not belong to this snapshot: continue at
  ///   offset(); log_failed; or the file system's error. Unless that came from a sync, the file is removed and later
  ///   calls throw closed.
  /// Cancellation: `bytes` have been written.
  awaitable<void> write(std::uint64_t offset, bytes_view bytes);

  /// Makes the snapshot durable and renames it to its final name. @pre complete()
  /// Cancellation: not honoured once the sync has begun.
  awaitable<snapshot_info> finish();

 private:
  friend class basic_snapshot_store;

  void begin();
  awaitable<void> resume();
  typename file_parts::verdict verify_next(std::uint64_t end);
  bool verify(std::uint64_t end);
  void put(std::uint64_t offset, bytes_view bytes);
  [[nodiscard]] std::uint64_t trailer_begin() const noexcept { return id_.bytes - trailer_.size(); }
  void throw_if_closed() const;
  void abandon() noexcept;

  std::shared_ptr<shared> of_;
  const snapshot_id id_;
  const std::string path_;
  const std::array<std::byte, snapshot_format::trailer_bytes> trailer_;
  std::optional<file_parts> parts_;  // empty once finished or abandoned
  std::uint64_t offset_ = 0;
  std::uint64_t verified_ = 0;  // the end of the last verified part
  std::uint64_t synced_ = 0;
};

/// Whether a snapshot of this store holds snapshot_format::placeholder instead of a state. @throws as read().
template <environment Env>
bool holds_placeholder(const basic_snapshot_store<Env>& store, const snapshot_info& info) {
  std::array<std::byte, snapshot_format::placeholder.size()> bytes;
  if (info.state_bytes != bytes.size()) return false;
  return store.read(info.id.at.index)->read(bytes) == bytes.size() && as_text(bytes) == snapshot_format::placeholder;
}

}  // namespace lockstep::raft

#include "lockstep/raft/detail/snapshot_store_impl.hpp"
#include "lockstep/raft/detail/snapshot_streams.hpp"
