// Without RocksDB's write-ahead log. It writes out whole batches in order, so a crash leaves the state of an earlier
// commit.

#include "prkdb/core/engine.hpp"

#include <lockstep/async/run_on.hpp>
#include <lockstep/base/errors.hpp>

#include <rocksdb/db.h>
#include <rocksdb/write_batch.h>
#include <asio/thread_pool.hpp>

#include <utility>

namespace lockstep::prkdb {
namespace {

void check_status(const ::rocksdb::Status& status) {
  if (status.ok()) return;
  const std::string text = "RocksDB: " + status.ToString();
  if (status.IsCorruption())
    throw std::system_error(errc::corrupt, text + "; move the folder 'rocksdb' away, and the next start rebuilds it " +
                                               "(in a cluster, from the other members)");
  throw std::system_error(make_error_code(status.IsNoSpace() ? std::errc::no_space_on_device : std::errc::io_error),
                          text);
}

// Debian's RocksDB 7.8 aborts at the next line of its LOG file after a full disk. Errors reach us as statuses.
struct silent_log final : ::rocksdb::Logger {
  using Logger::Logv;
  void Logv(const char* /*format*/, va_list /*values*/) override {}
};

class rocksdb_view final : public engine::view {
 public:
  rocksdb_view(std::shared_ptr<::rocksdb::DB> of, std::string_view from)
      : db_(std::move(of)), place_(db_->NewIterator({})) {
    place_->Seek(from);
  }

  bool next(std::string_view& key, std::string_view& value) override {
    if (std::exchange(has_begun_, true) && place_->Valid()) place_->Next();
    check_status(place_->status());
    if (!place_->Valid()) return false;
    key = place_->key().ToStringView();
    value = place_->value().ToStringView();
    return true;
  }

 private:
  const std::shared_ptr<::rocksdb::DB> db_;
  const std::unique_ptr<::rocksdb::Iterator> place_;
  bool has_begun_ = false;
};

class rocksdb_engine final : public engine {
 public:
  explicit rocksdb_engine(const std::string& directory) {
    ::rocksdb::Options options;
    options.create_if_missing = true;
    options.write_buffer_size = 16 << 20;
    options.max_open_files = 256;
    options.info_log = std::make_shared<silent_log>();
#if ROCKSDB_MAJOR >= 10
    std::unique_ptr<::rocksdb::DB> opened;
#else
    ::rocksdb::DB* opened = nullptr;
#endif
    check_status(::rocksdb::DB::Open(options, directory, &opened));
    db_ = std::unique_ptr<::rocksdb::DB>(std::move(opened));  // NOLINT(performance-move-const-arg): either type
  }

  std::string_view get(const std::string& key) override {
    const ::rocksdb::Status status = db_->Get({}, key, &found_);
    if (status.IsNotFound()) return {};
    check_status(status);
    return found_;
  }

  std::unique_ptr<view> view_from(std::string_view key) override { return std::make_unique<rocksdb_view>(db_, key); }

  void put(std::string key, std::string value) override {
    check_status(value.empty() ? batch_.Delete(key) : batch_.Put(key, value));
  }

  void commit() override {
    ::rocksdb::WriteOptions options;
    options.disableWAL = true;
    const ::rocksdb::Status status = db_->Write(options, &batch_);
    batch_.Clear();
    check_status(status);
  }

  void clear() override {
    check_status(batch_.DeleteRange("", "\xff"));
    commit();
  }

  [[nodiscard]] bool outlives_process() const override { return true; }

  void flush() override {
    ::rocksdb::FlushOptions options;
    options.wait = false;
    options.allow_write_stall = true;
    const ::rocksdb::Status status = db_->Flush(options);
    if (!status.IsTryAgain()) check_status(status);  // it is busy writing out, or recovering from a full disk
  }

  awaitable<void> sync() override { return run_on(waiting_.get_executor(), flush_and_wait(db_)); }

 private:
  static awaitable<void> flush_and_wait(std::shared_ptr<::rocksdb::DB> db) { co_return check_status(db->Flush({})); }

  std::shared_ptr<::rocksdb::DB> db_;
  ::rocksdb::WriteBatch batch_;
  std::string found_;
  asio::thread_pool waiting_{1};
};

}  // namespace

std::unique_ptr<engine> open_rocksdb_engine(const std::string& directory) {
  return std::make_unique<rocksdb_engine>(directory);
}

}  // namespace lockstep::prkdb
