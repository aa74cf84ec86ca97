// engine: sorted keys and values, in memory or in RocksDB. Only sync() waits for the disk.
#pragma once

#include <lockstep/async/asio_compat.hpp>

#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace lockstep::prkdb {

/// Errors are thrown as system_error. Thread safety: none.
class engine {
 public:
  /// The entries of one moment, in order, whatever is written meanwhile. It may outlive the engine.
  class view {
   public:
    virtual ~view() = default;
    /// @return false at the end. The texts are valid until the next call or the next write.
    virtual bool next(std::string_view& key, std::string_view& value) = 0;
  };

  virtual ~engine() = default;

  /// @return empty when the key is missing. Valid until the next call.
  virtual std::string_view get(const std::string& key) = 0;
  virtual std::unique_ptr<view> view_from(std::string_view key) = 0;
  /// The entries from `first` up to `end`, without tombstones (entry.hpp), and without the cost of walking over removed
  /// keys again and again. Nothing may be written while it is used.
  virtual std::unique_ptr<view> values_between(std::string first, std::string end) = 0;

  /// An empty value removes the key. Nothing may be read between put() and commit().
  virtual void put(std::string key, std::string value) = 0;
  /// A crash leaves all puts before some commit, and none after it. A commit that throws has dropped its puts.
  virtual void commit() {}
  virtual void clear() = 0;

  [[nodiscard]] virtual bool outlives_process() const { return false; }
  /// Begins to write out what is committed, so that the next start reads less of the log.
  virtual void flush() {}
  /// The free disk space that it needs to write out and compact its files.
  [[nodiscard]] virtual std::uint64_t room_needed() { return 0; }
  /// Begins to free the space of removed and replaced values, unless it has done so lately.
  virtual void compact() {}
  /// Makes all that is committed durable. Cancellation: not honoured.
  virtual awaitable<void> sync() { co_return; }
};

std::unique_ptr<engine> open_memory_engine();
std::unique_ptr<engine> open_rocksdb_engine(const std::string& directory);

}  // namespace lockstep::prkdb
