// The snapshot store under full disks, failed syncs and crashes.
#include "lockstep/raft/snapshot_store.hpp"

#include "snapshot_fixture.hpp"

namespace lockstep::raft::snapshot_store_test {
namespace {

// --- full disks and failing ones

TEST(raft_snapshot_store, p4_a_full_disk_leaves_it_as_it_was) {
  const remote_snapshot other(50, state_at(50, 20000));
  for (const bool allocates : {true, false}) {
    for (std::uint64_t pages = 0; pages < 5; ++pages) {
      SCOPED_TRACE(pages);
      faulty_disk disk;
      if (!allocates) {
        disk.inject({.kinds = {op_kind::allocate},
                     .error = generic_error(std::errc::not_supported),
                     .how_often = times::from_then_on});
      }
      incarnation now(disk);
      now.opened().write(4);
      const std::uint64_t before = disk.fingerprint();
      disk.set_capacity(disk.used() + pages * page_size);
      const std::uint64_t used = disk.used();
      EXPECT_EQ(error_of([&] { now.write(9, state_at(9, 20000)); }), std::errc::no_space_on_device);
      EXPECT_EQ(disk.fingerprint(), before);
      EXPECT_EQ(error_of([&] { now.receive_whole(other.info.id, other.file); }), std::errc::no_space_on_device);
      EXPECT_EQ(disk.fingerprint(), before);
      if (allocates) {
        EXPECT_EQ(error_of([&] { (void)now.receive(other.info.id); }), std::errc::no_space_on_device)
            << "before anything is sent";
      }
      EXPECT_EQ(disk.used(), used);
      EXPECT_FALSE(now.store->failure());
      disk.set_capacity(disk.used() + 50 * page_size);
      now.receive_whole(other.info.id, other.file);
      now.write(60);
      EXPECT_EQ(indexes(*now.store), (index_list{60, 50, 4}));
    }
  }
}

TEST(raft_snapshot_store, f1_a_failed_sync_makes_it_read_only) {
  const remote_snapshot other(9);
  for (const op_kind kind : {op_kind::datasync, op_kind::sync_directory}) {
    for (const bool receiving : {false, true}) {
      faulty_disk disk;
      incarnation now(disk);
      now.opened().write(4);
      disk.inject({.kinds = {kind}});
      const auto attempt = [&] { receiving ? now.receive_whole(other.info.id, other.file) : now.write(9); };
      EXPECT_EQ(error_of(attempt), disk_error(EIO));
      EXPECT_EQ(now.store->failure(), disk_error(EIO));
      EXPECT_EQ(error_of(attempt), errc::log_failed);
      EXPECT_EQ(error_of([&] { now.remove_older(1); }), errc::log_failed);
      EXPECT_EQ(now.store->newest()->id.at, at(4));
      EXPECT_EQ(read_state(*now.store, 4), state_at(4));
      EXPECT_FALSE(disk.exists(file_name(9, ".tmp")));
    }
  }
}

TEST(raft_snapshot_store, f2_a_partial_file_is_rewritten_after_a_failed_sync) {
  const std::string state = state_at(9, 20000);  // some pages
  const remote_snapshot other(9, state);
  snapshot_options options = small_options();
  options.sync_bytes = 1 << 20;
  faulty_disk disk;
  {
    incarnation now(disk);
    now.opened(options);
    const auto receiver = now.receive(other.info.id);
    run(now.io, feed(*receiver, other.file, 1000));
    disk.inject({.kinds = {op_kind::datasync}});
    EXPECT_EQ(error_of([&] { (void)run(now.io, receiver->finish()); }), disk_error(EIO));
    EXPECT_TRUE(disk.exists(file_name(9, ".part")));
  }
  incarnation(disk).opened(options).receive_whole(other.info.id, other.file);
  faulty_disk after = disk.power_loss(power_cut{});
  incarnation last(after);
  EXPECT_EQ(last.opened().store->newest()->id, other.info.id);
  EXPECT_EQ(read_state(*last.store, 9), state);
}

TEST(raft_snapshot_store, f2_open_makes_a_name_durable_after_a_failed_sync) {
  faulty_disk disk;
  {
    incarnation now(disk);
    now.opened();
    disk.inject({.kinds = {op_kind::sync_directory}});
    EXPECT_EQ(error_of([&] { now.write(9); }), disk_error(EIO));
    EXPECT_FALSE(now.store->newest());
  }
  EXPECT_EQ(found_in(disk), index_list{9});
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(found_in(after), index_list{9});
}

// --- one scenario, failing at each operation

/// The snapshots that were acknowledged and attempted so far.
struct knowledge {
  index_t newest = 0;  ///< acknowledged
  bool removing = false;

  /// Checks the store after a restart. Returns an empty text if the guarantees hold.
  [[nodiscard]] std::string objection(const std::vector<index_t>& found) const {
    const index_t first = found.empty() ? 0 : found.front();
    if (first < newest) return "the newest is " + std::to_string(first) + " of " + std::to_string(newest);
    std::vector<index_t> all;
    for (const index_t each : std::initializer_list<index_t>{30, 20, 10}) {
      if (each <= first) all.push_back(each);
    }
    if (found == all) return "";
    if (removing && found == std::vector<index_t>{30, 20}) return "";
    return testing::PrintToString(found);
  }
};

/// Writes, receives and removes snapshots, restarting after errors, until it is done or the disk crashes.
knowledge run_scenario(faulty_disk& disk, knowledge known = {}) {
  static const remote_snapshot other(20);
  for (int restarts = 0; restarts < 4 && !disk.crashed(); ++restarts) {
    incarnation now(disk);
    try {
      now.opened();
      const std::vector<index_t> found = indexes(*now.store);
      for (const index_t each : found) EXPECT_EQ(read_state(*now.store, each), state_at(each)) << each;
      EXPECT_EQ(known.objection(found), "") << disk.story();
      known.newest = found.empty() ? 0 : found.front();
      if (known.newest < 10) known.newest = now.write(10).id.at.index;
      if (known.newest < 20) known.newest = now.receive_whole(other.info.id, other.file, 111).id.at.index;
      if (known.newest < 30) known.newest = now.write(30).id.at.index;
      known.removing = true;
      now.remove_older(2);
      EXPECT_EQ(indexes(*now.store), (index_list{30, 20}));
      return known;
    } catch (const system_error& error) {
      EXPECT_NE(error.code(), errc::corrupt) << error.what();
    }
  }
  return known;
}

TEST(raft_snapshot_store, acknowledged_snapshots_survive_every_crash) {
  const std::uint64_t operations = for_each_crash(
      40, [](faulty_disk& disk) { return run_scenario(disk); },
      [](faulty_disk& image, const knowledge& known, const std::string& which) {
        if (testing::Test::HasFailure()) return;
        SCOPED_TRACE(which);
        EXPECT_EQ(run_scenario(image, known).newest, 30u);
        EXPECT_EQ(image.files(), (std::vector<std::string>{file_name(20), file_name(30)}));
      });
  EXPECT_GT(operations, 60u);
}

TEST(raft_snapshot_store, survives_a_torn_write_and_a_second_crash) {
  for (std::uint64_t at_first = 0;; at_first += 3) {
    faulty_disk disk;
    disk.crash_at(at_first, at_first % 20);
    const knowledge known = run_scenario(disk);
    for_each_crash_image(disk, 8, [&](faulty_disk& image, const std::string& which) {
      for (std::uint64_t again = at_first % 5; again < 60; again += 5) {
        faulty_disk second = image.process_crash();  // a copy
        second.crash_at(again, 11);
        const knowledge then = run_scenario(second, known);
        for_each_crash_image(second, 5, [&](faulty_disk& last, const std::string& which_of_both) {
          if (testing::Test::HasFailure()) return;
          SCOPED_TRACE("operation " + std::to_string(at_first) + ", " + which + ", then operation " +
                       std::to_string(again) + ", " + which_of_both + "\n" + second.story());
          EXPECT_EQ(run_scenario(last, then).newest, 30u);
        });
      }
    });
    if (!disk.crashed() || HasFailure()) break;
  }
}

TEST(raft_snapshot_store, a_failed_operation_is_reported_and_breaks_no_guarantee) {
  for (const int error : {EIO, ENOSPC}) {
    for (std::uint64_t at_operation = 0;; ++at_operation) {
      faulty_disk disk;
      disk.fail_operation(at_operation, error);
      const knowledge known = run_scenario(disk);
      EXPECT_EQ(known.newest, 30u) << "the next incarnation completes the scenario";
      for_each_crash_image(disk, 4, [&](faulty_disk& image, const std::string& which) {
        SCOPED_TRACE("operation " + std::to_string(at_operation) + " fails, then " + which);
        EXPECT_EQ(known.objection(found_in(image)), "");
      });
      if (disk.faults_hit() == 0 || HasFailure()) break;
    }
  }
}

}  // namespace
}  // namespace lockstep::raft::snapshot_store_test
