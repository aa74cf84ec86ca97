// Streaming a snapshot to another store, resuming, and cancellation.
#include "lockstep/raft/snapshot_store.hpp"

#include "snapshot_fixture.hpp"

namespace lockstep::raft::snapshot_store_test {
namespace {

// --- receiving

TEST(raft_snapshot_store, chunks_from_any_offset_are_the_files_bytes) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened().write(9);
  const byte_vector file = *disk.bytes(file_name(9));
  const auto reader = now.store->read(9);
  for (std::size_t offset = 0; offset < file.size(); ++offset) {
    const bytes_view next = reader->chunk(offset);
    ASSERT_FALSE(next.empty());
    ASSERT_LE(next.size(), snapshot_format::header_bytes(36));
    ASSERT_TRUE(equal(next, bytes_view(file).subspan(offset, next.size()))) << offset;
  }
  // Reading the state continues between chunks.
  EXPECT_EQ(read_state(*now.store, 9), state_at(9));
}

TEST(raft_snapshot_store, receives_a_snapshot_in_chunks_of_any_size) {
  for (const index_t index : std::initializer_list<index_t>{1, 9}) {
    const remote_snapshot other(index);
    for (const std::size_t piece : std::initializer_list<std::size_t>{1, 8, 23, 24, 25, 100, 100000}) {
      faulty_disk disk;
      incarnation now(disk);
      const snapshot_info info = now.opened().receive_whole(other.info.id, other.file, piece);
      EXPECT_EQ(info.id, other.info.id);
      EXPECT_EQ(info.config, some_members());
      EXPECT_EQ(info.state_bytes, other.info.state_bytes);
      EXPECT_EQ(now.store->newest()->id, other.info.id);
      EXPECT_EQ(disk.bytes(file_name(index)), other.file);
      faulty_disk after = disk.power_loss(power_cut{});
      EXPECT_EQ(found_in(after), index_list{index});
    }
  }
  faulty_disk disk;
  incarnation now(disk);
  const remote_snapshot empty(3, "");
  EXPECT_EQ(now.opened().receive_whole(empty.info.id, empty.file).state_bytes, 0u);
  EXPECT_EQ(read_state(*now.store, 3), "");
}

TEST(raft_snapshot_store, a_received_snapshot_is_invisible_until_it_is_finished) {
  const remote_snapshot other(9);
  faulty_disk disk;
  incarnation now(disk);
  now.opened();
  const auto receiver = now.receive(other.info.id);
  EXPECT_EQ(receiver->offset(), 0u);
  run(now.io, feed(*receiver, other.file, 50));
  EXPECT_TRUE(receiver->complete());
  EXPECT_FALSE(now.store->newest());
  run(now.io, receiver->finish());
  EXPECT_EQ(now.store->newest()->id, other.info.id);
  EXPECT_EQ(error_of([&] { run(now.io, receiver->write(other.file.size(), {})); }), errc::closed);
}

TEST(raft_snapshot_store, resumes_after_the_last_verified_block_after_a_restart) {
  const remote_snapshot other(9);
  const std::size_t header = snapshot_format::header_bytes(36);
  for (std::size_t arrived = 0; arrived <= other.file.size(); arrived += 5) {
    faulty_disk disk;
    {
      incarnation now(disk);
      now.opened();
      const auto receiver = now.receive(other.info.id);
      run(now.io, feed(*receiver, bytes_view(other.file).first(arrived), 1000));
    }
    incarnation next(disk);
    next.opened();
    const auto receiver = next.receive(other.info.id);
    const std::size_t before_trailer = std::min(arrived, other.file.size() - 32);
    const std::size_t last_block = (other.file.size() - 32 - header) % 24;
    std::size_t expected = arrived < header ? 0 : header + (before_trailer - header) / 24 * 24;
    if (before_trailer == other.file.size() - 32 && last_block != 0) expected = before_trailer;
    EXPECT_EQ(receiver->offset(), expected) << arrived;
    run(next.io, feed(*receiver, other.file, 1000));
    EXPECT_EQ(run(next.io, receiver->finish()).id, other.info.id);
    EXPECT_EQ(disk.bytes(file_name(9)), other.file);
  }
}

TEST(raft_snapshot_store, lets_others_run_while_it_verifies_what_has_arrived) {
  snapshot_options options;
  options.sync_bytes = std::uint64_t{1} << 30;
  const std::string state(std::size_t{4} << 20, 'x');
  faulty_disk source;
  const snapshot_info info = incarnation(source).opened(options).write(9, state, state.size());
  const byte_vector file = *source.bytes(file_name(9));
  faulty_disk disk;
  incarnation now(disk);
  now.opened(options);
  run(now.io, feed(*now.receive(info.id), file, file.size()));
  const auto receiving = start(now.io, now.store->receive(info.id));
  std::size_t turns = 0;
  for (now.io.restart(); !receiving.done(); ++turns) ASSERT_NE(now.io.poll_one(), 0u);
  EXPECT_GE(turns, state.size() >> 20) << "one for each MiB";
}

TEST(raft_snapshot_store, starts_over_when_another_snapshot_is_offered) {
  const remote_snapshot first(9);
  const remote_snapshot same_place(9, state_at(8, state_at(9).size()));
  const remote_snapshot later(12);
  snapshot_id other_position = first.info.id;
  other_position.at.chain += 1;
  for (const snapshot_id& offered : {same_place.info.id, later.info.id, other_position}) {
    faulty_disk disk;
    incarnation now(disk);
    now.opened();
    run(now.io, feed(*now.receive(first.info.id), bytes_view(first.file).first(200), 50));
    EXPECT_NE(now.receive(first.info.id)->offset(), 0u);
    EXPECT_EQ(now.receive(offered)->offset(), 0u);
    EXPECT_EQ(disk.files().size(), 1u) << "and nothing is left of the first";
  }
}

TEST(raft_snapshot_store, a_bit_flipped_in_transit_is_detected_and_good_blocks_are_kept) {
  const remote_snapshot other(9, state_at(9, 40));
  for (std::size_t offset = 0; offset < other.file.size(); ++offset) {
    faulty_disk disk;
    incarnation now(disk);
    now.opened();
    const auto receiver = now.receive(other.info.id);
    byte_vector changed = other.file;
    changed[offset] ^= std::byte(1u << offset % 8);
    ASSERT_EQ(error_of([&] { run(now.io, feed(*receiver, changed, 17)); }), errc::corrupt) << offset;
    ASSERT_LE(receiver->offset(), offset);
    ASSERT_GE(receiver->offset() + snapshot_format::header_bytes(36), offset);
    run(now.io, feed(*receiver, other.file, 17));
    (void)run(now.io, receiver->finish());
    ASSERT_EQ(disk.bytes(file_name(9)), other.file);
  }
}

TEST(raft_snapshot_store, refuses_chunks_out_of_order_and_empty_offers) {
  const remote_snapshot other(9);
  faulty_disk disk;
  incarnation now(disk);
  now.opened();
  {
    const auto receiver = now.receive(other.info.id);
    const bytes_view file(other.file);
    run(now.io, receiver->write(0, file.first(100)));
    for (const std::size_t offset : std::initializer_list<std::size_t>{0, 99, 101}) {
      EXPECT_EQ(error_of([&] { run(now.io, receiver->write(offset, file.subspan(offset, 5))); }), errc::malformed);
    }
    byte_vector longer = other.file;
    longer.push_back(std::byte{0});
    EXPECT_EQ(error_of([&] { run(now.io, receiver->write(100, bytes_view(longer).subspan(100))); }), errc::malformed);
    EXPECT_EQ(receiver->offset(), 100u);
    run(now.io, feed(*receiver, file, 1000));
    EXPECT_EQ(run(now.io, receiver->finish()).id, other.info.id);
  }
  snapshot_id small = other.info.id;
  small.bytes = 80;
  EXPECT_EQ(error_of([&] { (void)now.receive(small); }), errc::malformed);
  snapshot_id nowhere = other.info.id;
  nowhere.at = {};
  EXPECT_EQ(error_of([&] { (void)now.receive(nowhere); }), errc::malformed);
}

TEST(raft_snapshot_store, is_not_complete_when_the_header_claims_to_be_longer_than_the_file) {
  const remote_snapshot other(9, "");
  byte_vector changed = other.file;
  store_le(changed.data() + 40, std::uint32_t{5000});
  faulty_disk disk;
  incarnation now(disk);
  now.opened();
  const auto receiver = now.receive(other.info.id);
  EXPECT_EQ(error_of([&] { run(now.io, receiver->write(0, changed)); }), errc::corrupt);
  EXPECT_EQ(receiver->offset(), 0u);
}

// --- cancellation

TEST(raft_snapshot_store, finish_ignores_cancellation_once_the_sync_has_begun) {
  const remote_snapshot other(9);
  for (const bool receiving : {false, true}) {
    faulty_disk disk;
    incarnation now(disk);
    now.opened();
    std::unique_ptr<incarnation::store_type::writer> writer;
    std::unique_ptr<incarnation::store_type::receiver> receiver;
    if (receiving) {
      receiver = now.receive(other.info.id);
      run(now.io, feed(*receiver, other.file, 1000));
    } else {
      writer = now.store->begin(at(9), some_members());
      run(now.io, writer->write(as_bytes(state_at(9))));
    }
    disk.hold_syncs();
    auto finishing = start(now.io, receiving ? receiver->finish() : writer->finish());
    (void)poll(now.io);
    ASSERT_EQ(disk.held_syncs(), 1u);
    finishing.cancel();
    disk.release_syncs();
    ASSERT_TRUE(run_until(now.io, [&] { return finishing.done(); }));
    EXPECT_EQ(finishing.error(), error_code());
    EXPECT_EQ(now.store->newest()->id.at, at(9));
    faulty_disk after = disk.power_loss(power_cut{});
    EXPECT_EQ(found_in(after), index_list{9});
  }
}

awaitable<void> write_twice(incarnation::store_type::receiver& to, bytes_view file) {
  co_await to.write(0, file.first(200));
  co_await to.write(200, file.subspan(200, 10));
}

TEST(raft_snapshot_store, a_cancelled_receiver_continues_at_its_offset) {
  const remote_snapshot other(9);
  faulty_disk disk;
  incarnation now(disk);
  now.opened();
  const auto receiver = now.receive(other.info.id);
  disk.hold_syncs();
  auto writing = start(now.io, write_twice(*receiver, other.file));
  (void)poll(now.io);
  ASSERT_EQ(disk.held_syncs(), 1u);
  writing.cancel();
  disk.release_syncs();
  ASSERT_TRUE(run_until(now.io, [&] { return writing.done(); }));
  EXPECT_EQ(writing.error(), asio::error::operation_aborted);
  EXPECT_EQ(receiver->offset(), 200u);
  run(now.io, feed(*receiver, other.file, 1000));
  EXPECT_EQ(run(now.io, receiver->finish()).id, other.info.id);
}

}  // namespace
}  // namespace lockstep::raft::snapshot_store_test
