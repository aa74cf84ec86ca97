// Writing, reading and removing snapshots, and detecting damage.
#include "lockstep/raft/snapshot_store.hpp"

#include "snapshot_fixture.hpp"

namespace lockstep::raft::snapshot_store_test {
namespace {

// --- writing and reading

TEST(raft_snapshot_store, golden_file) {
  // An independent C program made these bytes from xxHash and the documented layout.
  constexpr std::string_view expected =
      "4c4f434b534e503101000000080000000500000000000000"
      "2800000000000000efcdab00000000002400000000000000"
      "010001000100000001000000000000000200000000000000"
      "010000000000000003613a31000000001562921c9712aea2"
      "68656c6c6f2c2077cd1aa163e1dda5fa"
      "6f726c64455475281ffc6271"
      "4c4f434b534e50459c00000000000000455475281ffc627125941577f54ef548";
  faulty_disk disk;
  incarnation now(disk);
  snapshot_options options = small_options();
  options.block_bytes = 8;
  now.opened(options);
  const auto writer = now.store->begin({5, 40, 0xabcdef}, some_members());
  run(now.io, writer->write(as_bytes("hello, world")));
  const snapshot_info info = run(now.io, writer->finish());
  const byte_vector file = *disk.bytes(file_name(40));
  std::string found;
  for (const std::byte each : file) {
    constexpr std::string_view digits = "0123456789abcdef";
    found += digits[std::to_integer<std::size_t>(each >> 4)];
    found += digits[std::to_integer<std::size_t>(each & std::byte{15})];
  }
  EXPECT_EQ(found, expected);
  EXPECT_EQ(info.id.at, (position{5, 40, 0xabcdef}));
  EXPECT_EQ(info.id.bytes, expected.size() / 2);
  EXPECT_EQ(info.id.checksum, 0x7162fc1f28755445u);
  EXPECT_EQ(info.state_bytes, 12u);
}

TEST(raft_snapshot_store, states_of_any_length_round_trip_in_pieces_of_any_size) {
  for (const std::size_t size : std::initializer_list<std::size_t>{0, 1, 15, 16, 17, 31, 32, 33, 500}) {
    std::optional<byte_vector> file;
    for (const std::size_t piece : std::initializer_list<std::size_t>{1, 15, 16, 17, 40, 1000}) {
      SCOPED_TRACE(std::to_string(size) + " in pieces of " + std::to_string(piece));
      faulty_disk disk;
      incarnation now(disk);
      const std::string state = state_at(1, size);
      const snapshot_info info = now.opened().write(9, state, piece);
      EXPECT_EQ(info.state_bytes, size);
      EXPECT_EQ(read_state(*now.store, 9, piece), state);
      EXPECT_EQ(now.store->read(9)->info().config, some_members());
      const auto bytes = disk.bytes(file_name(9));
      EXPECT_EQ(info.id.bytes, bytes->size());
      if (!file) file = bytes;
      EXPECT_EQ(bytes, file) << "equal states have equal files";
    }
  }
}

TEST(raft_snapshot_store, is_empty_at_first) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened();
  EXPECT_FALSE(now.store->newest());
  EXPECT_EQ(error_of([&] { (void)now.store->read(1); }), std::errc::no_such_file_or_directory);
}

TEST(raft_snapshot_store, the_newest_has_the_highest_index_also_after_a_restart) {
  faulty_disk disk;
  {
    incarnation now(disk);
    now.opened().write(20);
    now.write(100);
    now.write(3);
    EXPECT_EQ(indexes(*now.store), (index_list{100, 20, 3}));
    EXPECT_EQ(now.store->newest()->id.at, at(100));
    EXPECT_EQ(now.store->newest_before(100)->id.at, at(20));
    EXPECT_FALSE(now.store->newest_before(3));
  }
  EXPECT_EQ(found_in(disk), (index_list{100, 20, 3}));
}

TEST(raft_snapshot_store, a_snapshot_replaces_the_one_at_the_same_index) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened().write(7, "old");
  const auto reader = now.store->read(7);
  now.write(7);
  EXPECT_EQ(now.store->newest()->state_bytes, state_at(7).size());
  EXPECT_EQ(found_in(disk), index_list{7});
  std::array<std::byte, 10> into;
  EXPECT_EQ(reader->read(into), 3u) << "a reader of the old one continues";
  EXPECT_EQ(as_text({into.data(), 3}), "old");
}

TEST(raft_snapshot_store, an_unfinished_snapshot_is_invisible_and_is_removed_with_its_writer) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened().write(1);
  const std::vector<std::string> before = disk.files();
  auto writer = now.store->begin(at(2), some_members());
  run(now.io, writer->write(as_bytes(state_at(2))));
  EXPECT_EQ(now.store->newest()->id.at, at(1));
  EXPECT_EQ(disk.files().size(), before.size() + 1);
  writer.reset();
  EXPECT_EQ(disk.files(), before);
  now.write(2);
  EXPECT_EQ(now.store->newest()->id.at, at(2));
}

TEST(raft_snapshot_store, is_synced_as_it_grows) {
  faulty_disk disk;
  const remote_snapshot other(9, state_at(9, 1000));
  incarnation now(disk);
  now.opened();  // a sync each 100 bytes, with every fifth block
  const auto syncs = [&] { return disk.operations(op_kind::datasync); };
  std::uint64_t before = syncs();
  now.write(8, state_at(9, 1000), block_bytes);
  EXPECT_EQ(syncs() - before, other.file.size() / 5 / 24 + 1);
  before = syncs();
  now.receive_whole(other.info.id, other.file, 24);
  EXPECT_EQ(syncs() - before, other.file.size() / 5 / 24 + 1);
}

TEST(raft_snapshot_store, an_acknowledged_snapshot_is_durable) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened().write(4);
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(found_in(after), index_list{4});
}

TEST(raft_snapshot_store, writers_readers_and_receivers_may_outlive_it) {
  faulty_disk disk;
  const remote_snapshot other(9);
  incarnation now(disk);
  now.opened().write(4);
  const auto writer = now.store->begin(at(5), some_members());
  const auto reader = now.store->read(4);
  const auto receiver = now.receive(other.info.id);
  now.store.reset();
  const std::uint64_t operations = disk.operations();
  EXPECT_EQ(error_of([&] { run(now.io, writer->write(as_bytes("x"))); }), errc::closed);
  EXPECT_EQ(error_of([&] { run(now.io, receiver->write(0, other.file)); }), errc::closed);
  EXPECT_EQ(disk.operations(), operations);
  std::array<std::byte, 3> into;
  EXPECT_EQ(reader->read(into), 3u);
}

// --- removing

TEST(raft_snapshot_store, removes_all_but_the_newest_oldest_first) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened();
  for (const index_t index : std::initializer_list<index_t>{1, 2, 3, 4, 5}) now.write(index);
  std::vector<std::string> removed;
  disk.on_operation([&](const op& each) {
    if (each.kind == op_kind::remove) removed.push_back(each.path);
  });
  now.remove_older(6);
  now.remove_older(5);
  EXPECT_TRUE(removed.empty());
  now.remove_older(2);
  EXPECT_EQ(removed, (std::vector<std::string>{file_name(1), file_name(2), file_name(3)}));
  EXPECT_EQ(indexes(*now.store), (index_list{5, 4}));
  faulty_disk after = disk.power_loss(power_cut{});
  EXPECT_EQ(found_in(after), (index_list{5, 4})) << "durably";
  now.remove_older(1);
  EXPECT_EQ(found_in(disk), index_list{5});
}

TEST(raft_snapshot_store, an_open_reader_can_finish_a_removed_snapshot) {
  faulty_disk disk;
  incarnation now(disk);
  now.opened().write(1);
  const auto reader = now.store->read(1);
  std::array<std::byte, 5> first;
  ASSERT_EQ(reader->read(first), first.size());
  now.write(2);
  now.remove_older(1);
  EXPECT_FALSE(disk.exists(file_name(1)));
  std::vector<std::byte> rest(1000);
  rest.resize(reader->read(rest));
  EXPECT_EQ(std::string(as_text(first)) + std::string(as_text(rest)), state_at(1));
  EXPECT_FALSE(reader->chunk(0).empty());
}

// --- damage

/// Reads the newest snapshot completely, as a node does.
void use_newest(faulty_disk& disk, std::string& state) {
  incarnation now(disk);
  now.opened();
  const auto newest = now.store->newest();
  if (newest) state = read_state(*now.store, newest->id.at.index);
}

TEST(raft_snapshot_store, every_flipped_bit_is_detected_and_nothing_is_changed) {
  faulty_disk original;
  incarnation(original).opened().write(4);
  { incarnation(original).opened().write(9, state_at(9, 40)); }
  original.settle();
  const std::size_t size = original.bytes(file_name(9))->size();
  for (std::uint64_t offset = 0; offset < size; ++offset) {
    for (unsigned bit = 0; bit < 8; ++bit) {
      faulty_disk disk = original.process_crash();  // a copy
      disk.flip_bit(file_name(9), offset, bit);
      const std::uint64_t before = disk.fingerprint();
      std::string state;
      const std::string reported = what_of([&] { use_newest(disk, state); });
      ASSERT_NE(reported.find(file_name(9)), std::string::npos) << offset << " " << bit;
      ASSERT_EQ(state, "");
      ASSERT_EQ(disk.fingerprint(), before) << "C7";
    }
  }
}

TEST(raft_snapshot_store, no_flipped_bit_is_streamed_to_a_follower) {
  faulty_disk original;
  incarnation(original).opened().write(9, state_at(9, 40));
  const remote_snapshot other(9, state_at(9, 40));
  for (std::uint64_t offset = 0; offset < other.file.size(); ++offset) {
    faulty_disk disk = original.process_crash();
    incarnation now(disk);
    now.opened();
    const auto reader = now.store->read(9);
    disk.flip_bit(file_name(9), offset, offset % 8);  // after it was opened
    byte_vector sent;
    const std::string reported = what_of([&] {
      while (sent.size() < reader->info().id.bytes) {
        const bytes_view next = reader->chunk(sent.size());
        sent.insert(sent.end(), next.begin(), next.end());
      }
    });
    const bool in_trailer = offset >= other.file.size() - snapshot_format::trailer_bytes;
    ASSERT_EQ(reported.empty(), in_trailer) << offset << ": the trailer was read already";
    ASSERT_TRUE(std::equal(sent.begin(), sent.end(), other.file.begin())) << offset;
  }
}

TEST(raft_snapshot_store, a_file_of_another_length_is_damaged) {
  const remote_snapshot other(9, state_at(9, 40));
  for (std::size_t size = 0; size <= other.file.size() + 50; ++size) {
    if (size == other.file.size()) continue;
    byte_vector bytes = other.file;
    bytes.resize(size);
    faulty_disk disk;
    disk.replace(file_name(9), bytes);
    std::string state;
    ASSERT_NE(what_of([&] { use_newest(disk, state); }).find(file_name(9)), std::string::npos) << size;
  }
  // A block is missing, and the trailer moved up.
  byte_vector bytes = other.file;
  bytes.erase(bytes.end() - 32 - 24, bytes.end() - 32);
  const auto trailer = snapshot_format::trailer{bytes.size(), other.info.id.checksum}.encode();
  std::copy(trailer.begin(), trailer.end(), bytes.end() - 32);
  faulty_disk disk;
  disk.replace(file_name(9), bytes);
  std::string state;
  EXPECT_NE(what_of([&] { use_newest(disk, state); }), "");
  // The trailer of a longer file is detected before any block is read.
  std::copy(other.file.end() - 32, other.file.end(), bytes.end() - 32);
  disk.replace(file_name(9), bytes);
  incarnation now(disk);
  now.opened();
  EXPECT_NE(what_of([&] { (void)now.store->newest(); }).find("trailer"), std::string::npos);
}

TEST(raft_snapshot_store, good_blocks_with_a_foreign_trailer_are_damaged_and_not_received) {
  for (const std::size_t size : std::initializer_list<std::size_t>{0, 32, 40}) {
    remote_snapshot other(9, state_at(9, size));
    other.info.id.checksum += 1;
    const auto trailer = snapshot_format::trailer{other.info.id.bytes, other.info.id.checksum}.encode();
    std::copy(trailer.begin(), trailer.end(), other.file.end() - 32);
    faulty_disk disk;
    disk.replace(file_name(9), other.file);
    std::string state;
    EXPECT_NE(what_of([&] { use_newest(disk, state); }), "") << size;

    faulty_disk empty;
    incarnation now(empty);
    EXPECT_EQ(error_of([&] { now.opened().receive_whole(other.info.id, other.file); }), errc::corrupt) << size;
    EXPECT_FALSE(now.store->newest());
  }
}

TEST(raft_snapshot_store, a_file_under_another_name_is_damaged) {
  const remote_snapshot other(9);
  faulty_disk disk;
  disk.replace(file_name(8), other.file);
  std::string state;
  EXPECT_NE(what_of([&] { use_newest(disk, state); }).find("index 9"), std::string::npos);
}

TEST(raft_snapshot_store, an_older_snapshot_is_used_only_on_request) {
  faulty_disk disk;
  {
    incarnation now(disk);
    now.opened().write(3);
    now.write(4);
    now.write(5);
  }
  disk.flip_bit(file_name(5), 0);
  disk.replace(file_name(6, ".tmp"), as_bytes("half"));
  disk.replace(file_name(2, ".part"), as_bytes("half"));
  incarnation now(disk);
  const std::uint64_t before = disk.fingerprint();
  now.opened();
  EXPECT_EQ(disk.fingerprint(), before) << "C7: what is left over stays too";
  EXPECT_NE(what_of([&] { (void)now.store->newest(); }).find(file_name(5)), std::string::npos);
  EXPECT_NE(what_of([&] { (void)now.store->read(5); }).find(file_name(5)), std::string::npos);
  EXPECT_EQ(now.store->newest_before(5)->id.at, at(4));
  EXPECT_EQ(read_state(*now.store, 4), state_at(4));
  // A newer snapshot replaces it, and remove_older() removes it.
  now.write(7);
  EXPECT_EQ(now.store->newest()->id.at, at(7));
  now.remove_older(2);
  EXPECT_TRUE(disk.exists(file_name(4))) << "the damaged one does not count";
  now.remove_older(1);
  EXPECT_FALSE(disk.exists(file_name(5)));
}

TEST(raft_snapshot_store, leftovers_of_a_crash_are_removed) {
  const remote_snapshot other(9);
  faulty_disk disk;
  { incarnation(disk).opened().write(5); }
  disk.replace(file_name(8, ".tmp"), as_bytes("half"));
  disk.replace(file_name(5, ".part"), as_bytes("half"));
  disk.replace(file_name(6, ".part"), as_bytes("half"));
  disk.replace(std::string(directory) + "/README", as_bytes("mine"));
  disk.replace(std::string(directory) + "/5.snap", as_bytes("mine"));
  EXPECT_EQ(found_in(disk), index_list{5});
  EXPECT_EQ(disk.files(),
            (std::vector<std::string>{file_name(5), file_name(6, ".part"), std::string(directory) + "/5.snap",
                                      std::string(directory) + "/README"}));
}

// --- the real environment

TEST(raft_snapshot_store, keeps_its_contract_on_real_files) {
  temporary_directory scratch;
  const std::string state = state_at(7, 300000);
  for (const sync_on where : {sync_on::disk_thread, sync_on::caller}) {
    snapshot_options options;
    options.block_bytes = 4096;
    options.sync_bytes = 64 << 10;
    options.sync_where = where;
    const std::string name = where == sync_on::caller ? "caller" : "thread";
    asio::io_context io;
    real::env env(io.get_executor(), real::env_options{1, 1});
    const auto leader = run(io, snapshot_store::open(env, scratch.file(name + "-leader"), options));
    const snapshot_info written = run(io, write_snapshot(*leader, 7, state, 10000));
    EXPECT_EQ(read_state(*leader, 7, 9999), state);
    const auto reader = leader->read(7);

    auto follower = run(io, snapshot_store::open(env, scratch.file(name + "-follower"), options));
    auto receiver = run(io, follower->receive(written.id));
    while (receiver->offset() < 100000) run(io, receiver->write(receiver->offset(), reader->chunk(receiver->offset())));
    receiver.reset();
    follower = run(io, snapshot_store::open(env, scratch.file(name + "-follower"), options));
    receiver = run(io, follower->receive(written.id));
    EXPECT_GE(receiver->offset(), 100000u);
    run(io, write_snapshot(*leader, 8, "later", 5));
    run(io, leader->remove_older(1));
    while (!receiver->complete()) run(io, receiver->write(receiver->offset(), reader->chunk(receiver->offset())));
    EXPECT_EQ(run(io, receiver->finish()).id, written.id);
    EXPECT_EQ(read_state(*follower, 7, 12345), state);
    EXPECT_EQ(indexes(*leader), index_list{8});
  }
}

}  // namespace
}  // namespace lockstep::raft::snapshot_store_test
