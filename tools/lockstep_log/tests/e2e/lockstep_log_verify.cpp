// lockstep-log verify on clean, torn and corrupt logs.
#include "logs.hpp"
#include "paths.hpp"

namespace lockstep::e2e::log_tool {
namespace {

// --- verify

TEST(lockstep_log_verify, a_clean_log_is_good) {
  const temp_dir dir;
  const position last = make_log(dir / "log", 35);
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 0) << result.err;
  EXPECT_EQ(result.err, "");
  EXPECT_THAT(result.out, HasSubstr("Segments:  4\n"));
  EXPECT_THAT(result.out, HasSubstr("Records:   35\n"));
  EXPECT_THAT(result.out, HasSubstr("Bytes:     " + std::to_string(4 * 4096 + 35 * 104) + " (19.6 KiB)\n"));
  EXPECT_THAT(result.out, HasSubstr("First:     epoch 1, index 1, chain "));
  EXPECT_THAT(result.out, HasSubstr("Last:      " + text_of(last) + "\n"));
  EXPECT_THAT(result.out, HasSubstr("Watermark: " + text_of(last) + "\n"));
  EXPECT_THAT(result.out, HasSubstr("Verdict:   clean\n"));
}

TEST(lockstep_log_verify, an_empty_log_is_good) {
  const temp_dir dir;
  make_log(dir / "log", 0);
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 0) << result.err;
  EXPECT_THAT(result.out, HasSubstr("Records:   0\n"));
  EXPECT_THAT(result.out, HasSubstr("First:     -\n"));
}

TEST(lockstep_log_verify, takes_no_lock_and_changes_no_file_while_a_writer_holds_the_directory) {
  const temp_dir dir;
  writer held(dir / "log");
  held.append(35).durable().compact(21);
  const auto before = contents(dir / "log");
  for (const char* command : {"verify", "dump", "segments"}) {
    const run_result result = lockstep_log({command, dir / "log"});
    EXPECT_EQ(result.code, 0) << result.err;
  }
  EXPECT_EQ(lockstep_log({"diff", dir / "log", dir / "log"}).code, 0);
  EXPECT_EQ(contents(dir / "log"), before);
}

TEST(lockstep_log_verify, recycled_files_are_good) {
  const temp_dir dir;
  {
    writer log(dir / "log");
    log.append(31).durable();
    for (int i = 0; i < 14; ++i) log.append(3).durable().compact(log.log().last().index - 12);
  }
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 0) << result.out << result.err;
  EXPECT_THAT(result.out, HasSubstr("Verdict:   clean\n"));
  EXPECT_THAT(lockstep_log({"segments", dir / "log"}).out, HasSubstr("open, recycled file"));
}

TEST(lockstep_log_verify, a_torn_tail_is_no_corruption_and_ends_where_opening_cuts_off) {
  const temp_dir dir;
  const position last = make_log(dir / "log", 35);
  append_to_file(segment(dir / "log", 31), half_a_record(last));
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 0) << result.err;
  EXPECT_THAT(result.out, HasSubstr("torn tail: opening the log cuts off from index 36\n"));
  EXPECT_THAT(result.out, HasSubstr(log_files::segment_name(31)));
  EXPECT_THAT(result.out, HasSubstr(std::to_string(offset_of(36)) + "\n"));
  EXPECT_THAT(result.out, HasSubstr("record 36: cut off\n"));
  EXPECT_THAT(result.out, HasSubstr(text_of(last)));
  EXPECT_EQ(writer(dir / "log").report.truncated_from, 36);
  EXPECT_THAT(lockstep_log({"verify", dir / "log"}).out, HasSubstr("Verdict:   clean\n"));
}

struct damage {
  std::string name;
  std::function<void(const std::string& directory)> inflict;
  std::vector<std::string> says;
};

void PrintTo(const damage& each, std::ostream* out) { *out << each.name; }

class lockstep_log_damage : public testing::TestWithParam<damage> {};

TEST_P(lockstep_log_damage, is_corruption_that_is_named) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  GetParam().inflict(dir / "log");
  const auto before = contents(dir / "log");
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 7) << result.out;
  for (const std::string& text : GetParam().says) EXPECT_THAT(result.out, HasSubstr(text));
  EXPECT_THAT(result.err, StartsWith("lockstep-log: error: " + (dir / "log") + " is corrupt: "));
  EXPECT_EQ(contents(dir / "log"), before);

  const run_result as_json = lockstep_log({"verify", dir / "log", "-o", "json"});
  EXPECT_EQ(as_json.code, 7);
  const json parsed = json::parse(as_json.out);
  EXPECT_EQ(parsed.at("verdict"), "corrupt");
  EXPECT_LE(parsed.at("first_bad"), parsed.at("last_bad"));
  EXPECT_LT(parsed.at("last").at("index"), parsed.at("first_bad")) << as_json.out;

  const run_result dump = lockstep_log({"dump", dir / "log"});
  EXPECT_EQ(dump.code, 7);
  EXPECT_EQ(lines_of(dump.out).size(), parsed.at("last").at("index")) << dump.out;
}

const std::vector<damage> damages{
    {"payload_in_a_sealed_segment",
     [](const std::string& log) { flip_payload_byte(log, 13); },
     {"CORRUPT: records 13 to 20\n", "C1: ", "00000000000000000011.seg\n", "Offset:    4304\n", "checksum mismatch"}},
    {"record_header_in_a_sealed_segment",
     [](const std::string& log) { flip_byte(segment(log, 11), offset_of(20) + 3); },
     {"CORRUPT: record 20\n", "C1: ", "header check mismatch"}},
    {"chain_in_a_sealed_segment",
     [](const std::string& log) { flip_byte(segment(log, 1), offset_of(10) + 24); },
     {"CORRUPT: record 10\n", "C1: ", "checksum mismatch"}},
    {"payload_in_the_tail_below_the_watermark",
     [](const std::string& log) { flip_payload_byte(log, 33); },
     {"CORRUPT: records 33 to 35\n", "C2: ", "00000000000000000031.seg\n", "the watermark says that 35 was durable"}},
    {"missing_middle_segment",
     [](const std::string& log) { std::filesystem::remove(segment(log, 11)); },
     {"CORRUPT: records 11 to 20\n", "structure: ", "missing"}},
    {"missing_last_segment",
     [](const std::string& log) { std::filesystem::remove(segment(log, 31)); },
     {"CORRUPT: records 31 to 35\n", "C2: "}},
    {"sealed_segment_cut_short",
     [](const std::string& log) { std::filesystem::resize_file(segment(log, 21), offset_of(25) + 60); },
     {"C1: ", "00000000000000000021.seg\n"}},
    {"segment_header",
     [](const std::string& log) { flip_byte(segment(log, 21), 17); },
     {"structure: ", "00000000000000000021.seg\n", "header is unreadable"}},
    {"renamed_segment",
     [](const std::string& log) { std::filesystem::rename(segment(log, 31), segment(log, 32)); },
     {"structure: ", "00000000000000000032.seg\n", "header is that of another segment"}},
};

INSTANTIATE_TEST_SUITE_P(kinds, lockstep_log_damage, testing::ValuesIn(damages),
                         [](const auto& each) { return each.param.name; });

TEST(lockstep_log_verify, a_segment_of_another_history_is_found) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  writer(dir / "other").append(12).append(23, 2).close();
  std::filesystem::copy_file(segment(dir / "other", 11), segment(dir / "log", 11),
                             std::filesystem::copy_options::overwrite_existing);
  EXPECT_EQ(lockstep_log({"verify", dir / "log", "--quick"}).code, 0);  // its first record follows, and its size fits
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 7) << result.out;
}

TEST(lockstep_log_verify, a_watermark_of_another_history_is_found) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  const position other = writer(dir / "other").append(32, 2).close();
  write_file((dir / "log") + "/watermark", watermark_bytes(other));
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 7) << result.out;
  EXPECT_THAT(result.out, HasSubstr("C2: "));
  EXPECT_THAT(result.out, HasSubstr("record 32: the watermark names a different record"));
}

TEST(lockstep_log_verify, what_is_known_durable_from_elsewhere_must_be_there) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  EXPECT_EQ(lockstep_log({"verify", dir / "log", "--known-durable", "35"}).code, 0);
  const run_result result = lockstep_log({"verify", dir / "log", "--known-durable", "36"});
  EXPECT_EQ(result.code, 7);
  EXPECT_THAT(result.out, HasSubstr("C3: "));
  EXPECT_THAT(result.out, HasSubstr("CORRUPT: record 36\n"));
}

TEST(lockstep_log_verify, more_than_can_have_been_in_flight_is_corruption) {
  const temp_dir dir;
  log_options options = small_segments();
  options.max_unsynced_bytes = 200;
  options.max_payload_bytes = 100;
  {
    writer log(dir / "log", options);
    for (int i = 0; i < 8; ++i) log.append(1).durable();
  }
  std::filesystem::remove((dir / "log") + "/watermark");
  flip_payload_byte(dir / "log", 8);
  EXPECT_EQ(lockstep_log({"verify", dir / "log"}).code, 0);  // could be a torn write
  flip_payload_byte(dir / "log", 3);
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 7);
  EXPECT_THAT(result.out, HasSubstr("C4: "));
}

TEST(lockstep_log_verify, quick_reads_what_opening_reads) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  flip_payload_byte(dir / "log", 13);
  const run_result quick = lockstep_log({"verify", dir / "log", "--quick"});
  EXPECT_EQ(quick.code, 0);
  EXPECT_THAT(quick.out, HasSubstr("Records:   35\n"));
  flip_payload_byte(dir / "log", 33);
  EXPECT_EQ(lockstep_log({"verify", dir / "log", "--quick"}).code, 7);
}

TEST(lockstep_log_verify, a_compacted_log_is_good) {
  const temp_dir dir;
  writer(dir / "log").append(35).durable().compact(21);
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 0);
  EXPECT_THAT(result.out, HasSubstr("Records:   15\n"));
  EXPECT_THAT(result.out, HasSubstr("First:     epoch 1, index 21, chain "));
}

TEST(lockstep_log_verify, a_reset_that_was_cut_short_is_announced) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  const position to{4, 100, 0xabc};
  write_file((dir / "log") + "/reset", watermark_bytes(to));
  std::filesystem::remove(segment(dir / "log", 11));
  const run_result result = lockstep_log({"verify", dir / "log"});
  EXPECT_EQ(result.code, 0) << result.err;
  EXPECT_THAT(result.out, HasSubstr(text_of(to) + ": a reset is under way or was cut short"));
  EXPECT_EQ(writer(dir / "log").log().last(), to);
}

TEST(lockstep_log_verify, any_number_of_threads_finds_the_same) {
  const temp_dir dir;
  make_log(dir / "log", 995);
  const std::string one = lockstep_log({"verify", dir / "log", "--threads", "1"}).out;
  EXPECT_THAT(one, HasSubstr("Records:   995\n"));
  EXPECT_EQ(lockstep_log({"verify", dir / "log", "--threads", "7"}).out, one);
  flip_payload_byte(dir / "log", 555);
  flip_payload_byte(dir / "log", 777);
  for (const char* threads : {"1", "7"}) {
    const run_result result = lockstep_log({"verify", dir / "log", "--threads", threads});
    EXPECT_EQ(result.code, 7);
    EXPECT_THAT(result.out, HasSubstr("CORRUPT: records 555 to 560\n"));
  }
}

TEST(lockstep_log_verify, json_has_the_same_facts) {
  const temp_dir dir;
  const position last = make_log(dir / "log", 35);
  const json clean = json::parse(lockstep_log({"verify", dir / "log", "-o", "json"}).out);
  EXPECT_EQ(clean.at("directory"), dir / "log");
  EXPECT_EQ(clean.at("segments"), 4);
  EXPECT_EQ(clean.at("records"), 35);
  EXPECT_EQ(clean.at("first").at("index"), 1);
  EXPECT_EQ(clean.at("last"), (json{{"epoch", 1}, {"index", 35}, {"chain", hex_chain(last)}}));
  EXPECT_EQ(clean.at("watermark"), clean.at("last"));
  EXPECT_EQ(clean.at("verdict"), "clean");

  append_to_file(segment(dir / "log", 31), half_a_record(last));
  const json torn = json::parse(lockstep_log({"verify", dir / "log", "-o", "json"}).out);
  EXPECT_EQ(torn.at("verdict"), "torn_tail");
  EXPECT_EQ(torn.at("truncated_from"), 36);
  EXPECT_EQ(torn.at("offset"), offset_of(36));
}

TEST(lockstep_log_verify, a_file_that_cannot_be_read_ends_it_with_a_message) {
  const temp_dir dir;
  log_options options;
  options.sync_where = sync_on::caller;
  {
    writer log(dir / "log", options);
    for (int i = 0; i < 4000; ++i) log.append(std::string(1000, 'x'));
  }
  // The reader waits on a full pipe while the file under its mapping shrinks.
  const std::string script = "set -o pipefail; '" + test::bin_directory() + "/lockstep-log' dump '" + (dir / "log") +
                             "' --preview 0 | { head -c 1000 >/dev/null; truncate -s 8192 '" + segment(dir / "log", 1) +
                             "'; cat >/dev/null; }";
  const run_result result = run({"bash", "-c", script});
  EXPECT_EQ(result.code, 70);
  EXPECT_THAT(result.err, HasSubstr("lockstep-log: error: cannot read a file of the log"));
}

}  // namespace
}  // namespace lockstep::e2e::log_tool
