// A store's snapshots on a disk that is full, loses them or damages them.
#include "cityhall/store.hpp"

#include "faulty_env.hpp"
#include "run.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <string>

namespace lockstep::cityhall {
namespace {

using test::faulty_disk;
using test::faulty_env;
using test::op_kind;
using store = basic_store<faulty_env>;

constexpr const char* city = "/city";

byte_buffer segment_of(const std::string& key, const std::string& value) {
  write_batch builder;
  builder.add({operation::put, key, value});
  byte_buffer payload;
  payload.append(builder.payload());
  return payload;
}

store_options options_with(std::uint64_t snapshot_every, std::uint64_t retain_bytes = 1) {
  store_options options;
  options.log.segment_bytes = log_format::segment_header_bytes + 200;
  options.log.sync_where = sync_on::caller;
  options.log.max_unsynced_bytes = 16 << 10;
  options.log.max_payload_bytes = 4 << 10;
  options.snapshot_every = snapshot_every;
  options.retain_bytes = retain_bytes;
  options.snapshot_retry_after = std::chrono::milliseconds(1);
  return options;
}

/// One incarnation of a node on a disk.
class incarnation {
 public:
  incarnation(faulty_disk& disk, const store_options& options, const std::string& directory = city)
      : env_(io_.get_executor(), disk) {
    opened_ = test::run(io_, store::open(env_, directory, options));
    running_.emplace(test::start(io_, opened_->run()));
  }
  incarnation(const incarnation&) = delete;
  ~incarnation() {
    test::run(io_, opened_->close());
    EXPECT_TRUE(test::run_until(io_, [this] { return running_->done(); }));
  }

  [[nodiscard]] store& at() { return *opened_; }
  [[nodiscard]] bool runs() const { return !running_->done(); }
  template <class T>
  T wait_for(awaitable<T> what) {
    return test::run(io_, std::move(what));
  }
  bool run_until(const std::function<bool()>& condition) { return test::run_until(io_, condition); }

  position write(const std::string& key, const std::string& value = "value", epoch_t epoch = 1) {
    const position at = opened_->log().append(epoch, segment_of(key, value).view());
    EXPECT_EQ(wait_for(opened_->wait_applied(at)), std::error_code());
    return at;
  }

 private:
  asio::io_context io_;
  faulty_env env_;
  std::unique_ptr<store> opened_;
  std::optional<test::started<void>> running_;
};

test::fault no_room(op_kind kind, int error) {
  test::fault what;
  what.kinds = {kind};
  what.path_contains = "snapshot.tmp";
  what.error = test::disk_error(error);
  what.how_often = test::times::from_then_on;
  return what;
}

TEST(cityhall_store_snapshots, one_that_does_not_fit_ends_nothing_leaves_nothing_and_comes_later) {
  for (const auto& [kind, error] : {std::pair(op_kind::allocate, ENOSPC), std::pair(op_kind::allocate, EDQUOT),
                                    std::pair(op_kind::pwrite, ENOSPC), std::pair(op_kind::create, EMFILE)}) {
    faulty_disk disk;
    incarnation node(disk, options_with(3));
    int told = 0;
    node.at().on_snapshot_failure = [&told] { ++told; };
    disk.inject(no_room(kind, error));
    for (int i = 0; i < 10; ++i) node.write("key" + std::to_string(i));
    // The temporary file exists during each attempt.
    ASSERT_TRUE(node.run_until([&] { return disk.faults_hit() >= 3 && !disk.exists(snapshot_path(city) + ".tmp"); }));
    EXPECT_TRUE(node.runs());
    EXPECT_EQ(node.at().snapshot_failure(), test::disk_error(error));
    EXPECT_EQ(node.at().log().base().index, 0U);
    disk.clear_faults();
    ASSERT_TRUE(node.run_until([&] { return disk.exists(snapshot_path(city)) && !node.at().snapshot_failure(); }));
    EXPECT_EQ(told, 2);
  }
}

TEST(cityhall_store_snapshots, what_a_killed_program_left_is_removed_before_the_log_needs_the_room) {
  faulty_disk disk;
  { incarnation(disk, options_with(0)).write("key"); }
  for (const char* left : {".tmp", ".arriving"}) disk.replace(snapshot_path(city) + left, as_bytes("a part"));
  const incarnation again(disk, options_with(0));
  for (const char* left : {".tmp", ".arriving"}) EXPECT_FALSE(disk.exists(snapshot_path(city) + left)) << left;
}

// Rewriting one key can fill the disk long before the log has a million records.
TEST(cityhall_store_snapshots, the_log_of_a_small_state_stays_small_whatever_the_number_of_records) {
  faulty_disk disk;
  incarnation node(disk, options_with(1'000'000, 50'000));
  std::uint64_t most = 0;
  for (int i = 0; i < 400; ++i) {
    node.write("key", std::string(2000, 'v'));
    most = std::max(most, node.at().log().size_bytes());
  }
  EXPECT_LT(most, 150'000U);
  EXPECT_GT(most, 50'000U);
}

TEST(cityhall_store_snapshots, writes_go_on_while_one_is_written_and_it_has_none_of_them) {
  faulty_disk disk;
  incarnation node(disk, options_with(3));
  disk.hold_syncs();  // holds only the snapshot's: the log syncs inline
  node.write("a", "before");
  node.write("b", "before");
  const position frozen = node.write("c", "before");
  ASSERT_TRUE(node.run_until([&] { return disk.held_syncs() != 0; }));
  node.write("a", "after");
  const position last = node.write("d", "after");
  EXPECT_EQ(node.at().state().at(), last);
  disk.release_syncs();
  ASSERT_TRUE(node.run_until([&] { return disk.exists(snapshot_path(city)); }));
  const auto snapshot = decode_snapshot(disk.bytes(snapshot_path(city)).value());
  ASSERT_TRUE(snapshot);
  EXPECT_EQ(snapshot->at(), frozen);
  EXPECT_EQ(*snapshot->find("a"), "before");
  EXPECT_FALSE(snapshot->find("d"));
}

TEST(cityhall_store_snapshots, a_damaged_one_is_not_needed_while_the_log_has_every_record) {
  faulty_disk disk;
  position last;
  {
    incarnation node(disk, options_with(5, 0));
    for (int i = 0; i < 8; ++i) last = node.write("key" + std::to_string(i));
    ASSERT_TRUE(node.run_until([&] { return disk.exists(snapshot_path(city)); }));
  }
  disk.flip_bit(snapshot_path(city), 90);
  incarnation again(disk, options_with(0, 0));
  EXPECT_TRUE(again.at().passed_over_snapshot());
  EXPECT_EQ(again.at().state().at(), last);
  EXPECT_EQ(again.at().state().pairs().size(), 8U);
  EXPECT_EQ(again.at().latest()->upto, last);  // not the damaged one
}

TEST(cityhall_store_snapshots, a_damaged_one_that_covers_compacted_records_is_refused_with_advice) {
  faulty_disk disk;
  {
    incarnation node(disk, options_with(3));
    for (int i = 0; i < 20; ++i) node.write("key" + std::to_string(i));
    ASSERT_TRUE(node.run_until([&] { return node.at().log().base().index != 0; }));
  }
  disk.flip_bit(snapshot_path(city), 90);
  try {
    const incarnation again(disk, options_with(3));
    ADD_FAILURE() << "it was opened";
  } catch (const store_corrupt& refused) {
    EXPECT_NE(std::string(refused.what()).find("/city/snapshot is damaged"), std::string::npos) << refused.what();
    EXPECT_NE(std::string(refused.what()).find("start it on a copy of a replica's directory"), std::string::npos);
  }
}

TEST(cityhall_store_snapshots, what_is_set_aside_is_a_directory_that_a_node_can_start_on) {
  faulty_disk disk;
  std::string kept;
  kv_state state;
  {
    incarnation node(disk, options_with(3));
    for (int i = 0; i < 20; ++i) node.write("key" + std::to_string(i));
    kept = node.wait_for(node.at().set_aside());
    state = node.at().state();
    node.wait_for(node.at().clear());
    ASSERT_TRUE(node.run_until([&] { return node.at().state() == kv_state(); }));
    EXPECT_EQ(node.at().kin(), lineage());
    node.write("another history", "value", 2);
  }
  faulty_disk left = disk.power_loss(1);
  incarnation restored(left, options_with(3), kept);
  EXPECT_EQ(restored.at().state(), state);
}

TEST(cityhall_store_snapshots, a_history_keeps_its_name_when_its_first_record_is_gone) {
  faulty_disk disk;
  lineage kin;
  {
    incarnation node(disk, options_with(3));
    node.write("first");
    kin = node.at().kin();
    for (int i = 0; i < 20; ++i) node.write("key" + std::to_string(i));
    ASSERT_TRUE(node.run_until([&] { return node.at().log().base().index != 0; }));
  }
  faulty_disk left = disk.power_loss(1);
  incarnation again(left, options_with(3));
  EXPECT_NE(kin.history, 0U);
  EXPECT_EQ(again.at().kin(), kin);
}

TEST(cityhall_store_snapshots, a_directory_is_created_with_those_above_it) {
  faulty_disk disk;
  position last;
  { last = incarnation(disk, options_with(0), "/a/b/c").write("key"); }
  faulty_disk left = disk.power_loss(1);
  incarnation again(left, options_with(0), "/a/b/c");
  EXPECT_EQ(again.at().state().at(), last);
}

}  // namespace
}  // namespace lockstep::cityhall
