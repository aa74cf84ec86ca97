// Without RocksDB's write-ahead log. It writes out whole batches in order, so a crash leaves the state of an earlier
// commit.

#include "prkdb/core/engine.hpp"
#include "prkdb/core/entry.hpp"
#include "prkdb/core/key_gaps.hpp"

#include <lockstep/async/run_on.hpp>
#include <lockstep/base/errors.hpp>

#include <rocksdb/db.h>
#include <rocksdb/perf_context.h>
#include <rocksdb/write_batch.h>
#include <asio/post.hpp>
#include <asio/thread_pool.hpp>

#include <atomic>
#include <chrono>
#include <utility>

namespace lockstep::prkdb {
namespace {

void check_status(const ::rocksdb::Status& status) {
  if (status.ok()) return;
  const std::string text = "RocksDB: " + status.ToString();
  if (status.IsCorruption())
    throw std::system_error(errc::corrupt, text + "; move the folder 'rocksdb' away, and the next start recovers it " +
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

// RocksDB walks over each deleted key that it has not compacted away, and this class over each tombstone.
class rocksdb_range final : public engine::view {
 public:
  rocksdb_range(::rocksdb::DB& of, key_gaps& known, std::string first, std::string end)
      : db_(of), gaps_(known), after_last_(std::move(first)), end_(std::move(end)), stretch_end_(after_last_) {}

  bool next(std::string_view& key, std::string_view& value) override {
    const std::uint64_t& deleted = ::rocksdb::get_perf_context()->internal_delete_skipped_count;
    const std::uint64_t deleted_before = deleted;
    passed_ = 0;
    bool is_found = step(key, value);
    for (; is_found && is_tombstone(key, value); is_found = step(key, value)) ++passed_;
    if (passed_ + deleted - deleted_before >= worth_noting) gaps_.add(after_last_, is_found ? std::string(key) : end_);
    if (is_found) after_last_.assign(key) += '\0';
    return is_found;
  }

 private:
  static constexpr std::uint64_t worth_noting = 32;

  // Each stretch between two known gaps has its own iterator.
  bool step(std::string_view& key, std::string_view& value) {
    if (place_ && place_->Valid()) place_->Next();
    while (!place_ || !place_->Valid()) {
      if (place_) check_status(place_->status());
      place_.reset();
      const std::string first = gaps_.skip(stretch_end_);
      if (first != stretch_end_) passed_ += worth_noting;  // so that the gap grows
      if (first >= end_) return false;
      stretch_end_ = gaps_.next_before(first, end_);
      bound_ = stretch_end_;
      ::rocksdb::ReadOptions options;
      options.iterate_upper_bound = &bound_;
      place_.reset(db_.NewIterator(options));
      place_->Seek(first);
    }
    key = place_->key().ToStringView();
    value = place_->value().ToStringView();
    return true;
  }

  ::rocksdb::DB& db_;
  key_gaps& gaps_;
  std::string after_last_;
  const std::string end_;
  std::string stretch_end_;
  ::rocksdb::Slice bound_;
  std::unique_ptr<::rocksdb::Iterator> place_;
  std::uint64_t passed_ = 0;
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
  ~rocksdb_engine() override { db_->DisableManualCompaction(); }

  std::string_view get(const std::string& key) override {
    const ::rocksdb::Status status = db_->Get({}, key, &found_);
    if (status.IsNotFound()) return {};
    check_status(status);
    return found_;
  }

  std::unique_ptr<view> view_from(std::string_view key) override { return std::make_unique<rocksdb_view>(db_, key); }

  std::unique_ptr<view> values_between(std::string first, std::string end) override {
    return std::make_unique<rocksdb_range>(*db_, gaps_, std::move(first), std::move(end));
  }

  void put(std::string key, std::string value) override {
    if (!value.empty() && !is_tombstone(key, value)) gaps_.fill(key);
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

  // What is in memory counts twice: it is written out, and then copied. One compaction copies at most about 2 GiB.
  std::uint64_t room_needed() override {
    std::uint64_t in_memory = 0, in_files = 0;
    db_->GetIntProperty(::rocksdb::DB::Properties::kCurSizeAllMemTables, &in_memory);
    db_->GetIntProperty(::rocksdb::DB::Properties::kLiveSstFilesSize, &in_files);
    return 2 * in_memory + std::min(in_files, std::uint64_t{2} << 30) + (4 << 20);
  }

  void compact() override {
    const std::uint64_t written = db_->GetLatestSequenceNumber();
    if (clock::now() < next_compaction_.load() || written == compacted_) return;
    next_compaction_ = clock::time_point::max();
    asio::post(compacting_, [this, written] {
      const clock::time_point began = clock::now();
      if (db_->CompactRange({}, nullptr, nullptr).ok()) compacted_ = written;
      next_compaction_ = clock::now() + 4 * (clock::now() - began);
    });
  }

  awaitable<void> sync() override { return run_on(waiting_.get_executor(), flush_and_wait(db_)); }

 private:
  using clock = std::chrono::steady_clock;

  static awaitable<void> flush_and_wait(std::shared_ptr<::rocksdb::DB> db) { co_return check_status(db->Flush({})); }

  std::shared_ptr<::rocksdb::DB> db_;
  ::rocksdb::WriteBatch batch_;
  std::string found_;
  key_gaps gaps_;
  std::atomic<clock::time_point> next_compaction_{};
  std::atomic<std::uint64_t> compacted_{0};  // RocksDB's sequence number
  asio::thread_pool waiting_{1};
  asio::thread_pool compacting_{1};
};

}  // namespace

std::unique_ptr<engine> open_rocksdb_engine(const std::string& directory) {
  return std::make_unique<rocksdb_engine>(directory);
}

}  // namespace lockstep::prkdb
