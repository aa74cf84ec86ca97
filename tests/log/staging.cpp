// append_log: staging encoded records from another log, and the appends that it refuses.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

// --- encoded records

byte_buffer encoded_records(index_t first, index_t last) {
  faulty_disk disk;
  log_options options = small_options();
  options.segment_bytes = 1 << 20;
  log_process source(disk, options);
  source.opened().write_up_to(last);
  byte_buffer bytes;
  log_process::log_type::read_place place;
  place.next = first;
  for (;;) {
    const record_batch batch = source.log->read(place, 1 << 20);
    if (batch.empty()) break;
    bytes.append(batch.bytes());
  }
  source.close();
  return bytes;
}

TEST(append_log_encoded, the_same_bytes_make_the_same_log) {
  const byte_buffer bytes = encoded_records(1, 25);
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  bytes_view rest = bytes.view();
  EXPECT_EQ(process.log->append_encoded(rest), log_codec::record_verdict::ok);
  EXPECT_TRUE(rest.empty());
  process.durable();
  EXPECT_EQ(process.contents(), numbered(1, 25));
  EXPECT_EQ(process.log->segment_count(), 3u) << "segments are local";
  process.close();
  EXPECT_EQ(recovered(disk), numbered(1, 25));
}

TEST(append_log_encoded, stops_at_the_first_bad_record_and_keeps_those_before) {
  byte_buffer bytes = encoded_records(1, 10);
  bytes.data()[6 * 40 + 33] ^= std::byte{1};
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  bytes_view rest = bytes.view();
  EXPECT_EQ(process.log->append_encoded(rest), log_codec::record_verdict::bad_chain);
  EXPECT_EQ(process.log->last().index, 6u);
  EXPECT_EQ(rest.data(), bytes.data() + 6 * 40);
  process.durable();
  EXPECT_EQ(process.contents(), numbered(1, 6));
  process.close();
}

// Holds records after 8 bytes of a header, in a buffer that is as large as a chunk of small_options().
struct received_records final : buffer_donor {
  explicit received_records(bytes_view records) {
    buffer.resize(small_options().chunk_bytes);
    std::memcpy(buffer.data() + 8, records.data(), records.size());
    rest = buffer.view().subspan(8, records.size());
  }
  [[nodiscard]] std::size_t offered_bytes() const noexcept override { return buffer.size(); }
  void exchange(byte_buffer& spare) noexcept override {
    std::swap(buffer, spare);
    std::memset(buffer.data(), 0xee, buffer.size());  // as the next read would
    was_taken = true;
  }

  byte_buffer buffer;
  bytes_view rest;
  bool was_taken = false;
};

TEST(append_log_encoded, takes_a_well_filled_buffer_unless_its_records_cross_a_segment) {
  const byte_buffer bytes = encoded_records(1, 40);
  for (const sync_policy policy : {sync_policy::always, sync_policy::interval, sync_policy::never}) {
    faulty_disk disk;
    log_process process(disk, small_options(policy));
    process.opened();
    std::string taken;
    for (const std::size_t count : {4U, 1U, 4U, 4U, 3U, 4U, 4U, 4U, 4U, 4U, 4U}) {
      received_records frame(bytes.view().subspan(40 * process.log->last().index, 40 * count));
      EXPECT_EQ(process.log->append_encoded(frame.rest, &frame), log_codec::record_verdict::ok);
      EXPECT_TRUE(frame.rest.empty());
      taken += frame.was_taken ? 'y' : 'n';
      if (count == 4) process.durable();
      EXPECT_EQ(contents(*process.log, visibility::staged), numbered(1, process.log->last().index));
    }
    EXPECT_EQ(taken, "ynynyynynyy");
    process.close();
    EXPECT_EQ(recovered(disk), numbered(1, 40));
  }
}

TEST(append_log_encoded, takes_no_buffer_with_a_bad_record_or_beyond_the_unsynced_limit) {
  const byte_buffer bytes = encoded_records(1, 4);
  faulty_disk disk;
  log_options options = small_options();
  options.max_unsynced_bytes = 120;
  log_process process(disk, options);
  process.opened();
  received_records damaged(bytes.view().first(120)), large(bytes.view());
  damaged.buffer.data()[8 + 33] ^= std::byte{1};
  EXPECT_EQ(process.log->append_encoded(damaged.rest, &damaged), log_codec::record_verdict::bad_chain);
  EXPECT_EQ(error_of([&] { (void)process.log->append_encoded(large.rest, &large); }), errc::overloaded);
  EXPECT_FALSE(damaged.was_taken || large.was_taken);
  EXPECT_EQ(process.log->last().index, 3u);
  process.close();
}

TEST(append_log_encoded, refuses_a_gap_a_repetition_and_another_history) {
  const byte_buffer bytes = encoded_records(1, 5);
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  bytes_view gap = bytes.view().subspan(40);
  EXPECT_EQ(process.log->append_encoded(gap), log_codec::record_verdict::wrong_index);
  process.append("r1");
  bytes_view repetition = bytes.view();
  EXPECT_EQ(process.log->append_encoded(repetition), log_codec::record_verdict::wrong_index);
  process.append("not r2");
  bytes_view other = bytes.view().subspan(80);
  EXPECT_EQ(process.log->append_encoded(other), log_codec::record_verdict::bad_chain);
  EXPECT_EQ(process.log->last().index, 2u);
  process.close();
}

TEST(append_log_encoded, refuses_an_older_epoch) {
  const byte_buffer bytes = encoded_records(1, 5);
  faulty_disk disk;
  log_options options = small_options();
  options.start = {2, 0, 0};
  log_process process(disk, options);
  process.opened();
  bytes_view rest = bytes.view();
  EXPECT_EQ(process.log->append_encoded(rest), log_codec::record_verdict::stale_epoch);
  process.close();
}

TEST(append_log_encoded, waits_for_the_rest_of_a_record) {
  const byte_buffer bytes = encoded_records(1, 3);
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  bytes_view rest = bytes.view().first(100);
  EXPECT_EQ(process.log->append_encoded(rest), log_codec::record_verdict::incomplete);
  EXPECT_EQ(rest.size(), 20u);
  EXPECT_EQ(process.log->last().index, 2u);
  process.close();
}

TEST(append_log_encoded, reports_its_progress_when_the_log_is_full) {
  const byte_buffer bytes = encoded_records(1, 10);
  faulty_disk disk;
  log_options options = small_options();
  options.max_unsynced_bytes = 200;
  log_process process(disk, options);
  process.opened();
  bytes_view rest = bytes.view();
  EXPECT_EQ(error_of([&] { (void)process.log->append_encoded(rest); }), errc::overloaded);
  EXPECT_EQ(process.log->last().index, 5u);
  EXPECT_EQ(rest.data(), bytes.data() + 5 * 40);
  process.durable();
  EXPECT_EQ(process.log->append_encoded(rest), log_codec::record_verdict::ok);
  process.durable();
  EXPECT_EQ(process.contents(), numbered(1, 10));
  process.close();
}

TEST(append_log_encoded, refuses_a_record_beyond_this_logs_limit) {
  const std::string payload(5000, 'x');
  const bytes_view part = as_bytes(payload);
  byte_buffer bytes;
  bytes.resize(log_format::record_bytes(payload.size()));
  log_codec::encode_record(bytes.data(), position{}, 1, data_record, {&part, 1});
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  bytes_view rest = bytes.view();
  EXPECT_EQ(error_of([&] { (void)process.log->append_encoded(rest); }), errc::record_too_large);
  EXPECT_EQ(rest.size(), bytes.size());
  EXPECT_EQ(process.log->last().index, 0u);
  process.close();
}

// --- rejected appends

TEST(append_log_refuses, a_payload_beyond_the_limit_and_takes_one_at_it) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  EXPECT_EQ(error_of([&] { process.append(std::string(4097, 'x')); }), errc::record_too_large);
  EXPECT_EQ(process.log->last().index, 0u);
  process.append(std::string(4096, 'x'));
  process.durable();
  process.close();
}

TEST(append_log_refuses, an_older_epoch_and_one_above_the_maximum) {
  faulty_disk disk;
  log_process process(disk);
  process.opened();
  process.append("a", 5);
  EXPECT_EQ(error_of([&] { process.append("b", 4); }), errc::stale_epoch);
  EXPECT_EQ(error_of([&] { process.append("b", max_epoch + 1); }), errc::stale_epoch);
  EXPECT_EQ(process.log->last().index, 1u);
  process.append("b", 5);
  process.append("c", max_epoch);
  process.durable();
  EXPECT_EQ(process.contents(), (strings{"a", "b", "c"}));
  process.close();
}

TEST(append_log_refuses, an_older_epoch_than_the_log_held_before_a_restart) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append("a", 5);
  process.close();
  process.opened();
  EXPECT_EQ(error_of([&] { process.append("b", 4); }), errc::stale_epoch);
  process.close();
}

TEST(append_log_refuses, records_beyond_the_unsynced_limit_until_a_sync) {
  faulty_disk disk;
  log_options options = small_options();
  options.max_unsynced_bytes = 120;
  log_process process(disk, options);
  process.opened().append_up_to(3);
  EXPECT_EQ(error_of([&] { process.append("r4"); }), errc::overloaded);
  EXPECT_EQ(process.log->last().index, 3u);
  process.durable();
  process.append_up_to(6);
  EXPECT_EQ(error_of([&] { process.append("r7"); }), errc::overloaded);
  process.durable();
  EXPECT_EQ(process.contents(), numbered(1, 6));
  process.close();
}

TEST(append_log_refuses, no_single_record_for_exceeding_the_unsynced_limit) {
  faulty_disk disk;
  log_options options = small_options();
  options.max_unsynced_bytes = 100;
  log_process process(disk, options);
  process.opened().append(std::string(1000, 'x'));
  EXPECT_EQ(error_of([&] { process.append("y"); }), errc::overloaded);
  process.durable();
  process.append("y");
  process.durable();
  process.close();
}

TEST(append_log_refuses, to_wait_for_what_a_closed_log_will_never_hold) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().write_up_to(3);
  run(process.io, process.log->close());
  EXPECT_EQ(error_of([&] { process.durable(4); }), errc::closed);
  auto waiting = test::start(process.io, process.log->durable(5));
  process.io.restart();
  while (process.io.poll_one() != 0 && !waiting.done()) {
    process.log.reset();  // after close(), the log may be destroyed before a waiter runs
  }
  test::poll(process.io);
  EXPECT_EQ(waiting.error(), errc::closed);
}

TEST(append_log_refuses, writes_while_closing_and_reads_too_when_closed) {
  faulty_disk disk;
  log_process process(disk);
  process.opened().append_up_to(3);
  disk.hold_syncs();
  auto closing = start(process.io, process.log->close());
  poll(process.io);
  ASSERT_FALSE(closing.done());
  EXPECT_EQ(error_of([&] { process.append("x"); }), errc::closed);
  EXPECT_EQ(error_of([&] { process.truncate(1); }), errc::closed);
  EXPECT_EQ(error_of([&] { process.compact(1); }), errc::closed);
  EXPECT_EQ(error_of([&] { process.reset({}); }), errc::closed);
  EXPECT_EQ(error_of([&] { process.sync(); }), errc::closed);
  EXPECT_EQ(process.contents(visibility::staged), numbered(1, 3));
  disk.release_syncs();
  EXPECT_TRUE(run_until(process.io, [&] { return closing.done(); }));
  log_process::log_type::read_place place;
  EXPECT_EQ(error_of([&] { (void)process.log->read(place, 100); }), errc::closed);
  EXPECT_EQ(error_of([&] { process.append("x"); }), errc::closed);
  EXPECT_EQ(process.log->last().index, 3u) << "still known";
}

}  // namespace
}  // namespace lockstep::test
