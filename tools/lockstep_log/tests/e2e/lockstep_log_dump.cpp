// The commands that print records and files: dump, diff and segments.
#include "logs.hpp"

namespace lockstep::e2e::log_tool {
namespace {

// --- dump

TEST(lockstep_log_dump, prints_one_line_a_record) {
  const temp_dir dir;
  writer log(dir / "log");
  log.append("first").append("two\nlines\\", record_kind{16}).append(std::string_view("\x00\xff", 2), data_record, 3);
  log.append("", epoch_record, 4).append("caf\xc3\xa9", data_record, 4).durable();
  const std::vector<std::string> lines = lines_of(lockstep_log({"dump", dir / "log"}).out);
  ASSERT_EQ(lines.size(), 5);
  const auto chain = [&](index_t index) { return hex_chain(*log.log().position_at(index)); };
  EXPECT_EQ(lines[0], "       1    1 data        5 " + chain(1) + " first");
  EXPECT_EQ(lines[1], "       2    1 16         10 " + chain(2) + " two\\x0alines\\\\");
  EXPECT_EQ(lines[2], "       3    3 data        2 " + chain(3) + " \\x00\\xff");
  EXPECT_EQ(lines[3], "       4    4 epoch       0 " + chain(4) + " ");
  EXPECT_EQ(lines[4], "       5    4 data        5 " + chain(5) + " caf\xc3\xa9");
}

TEST(lockstep_log_dump, prints_payloads_as_asked) {
  const temp_dir dir;
  const std::string hundred(100, 'x');
  writer(dir / "log").append(hundred).append("ab").append(std::string(63, '.') + "\xc3\xa9").close();
  const auto last_words = [&](std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {"dump", dir / "log"});
    std::vector<std::string> words;
    for (const std::string& line : lines_of(lockstep_log(arguments).out))
      words.push_back(line.substr(line.rfind(' ') + 1));
    return words;
  };
  EXPECT_EQ(last_words({})[0], std::string(64, 'x') + "...");
  EXPECT_EQ(last_words({})[2], std::string(63, '.') + "...");  // not half a character
  EXPECT_EQ(last_words({"--preview", "3"})[0], "xxx...");
  EXPECT_EQ(last_words({"--preview", "0"})[0], hundred);
  EXPECT_EQ(last_words({"--payload", "hex"})[1], "6162");
  EXPECT_EQ(last_words({"--payload", "none"})[1].size(), 16);  // the chain
}

TEST(lockstep_log_dump, prints_the_range_that_was_asked_for) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  const auto indexes = [&](std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {"dump", dir / "log", "-o", "json", "--payload", "none"});
    const run_result result = lockstep_log(arguments);
    EXPECT_EQ(result.code, 0) << result.err;
    std::vector<index_t> found;
    for (const std::string& line : lines_of(result.out)) found.push_back(json::parse(line).at("index"));
    return found;
  };
  using list = std::vector<index_t>;
  EXPECT_EQ(indexes({}).size(), 35);
  EXPECT_EQ(indexes({"--from", "19", "--to", "22"}), (list{19, 20, 21, 22}));
  EXPECT_EQ(indexes({"--from", "34"}), (list{34, 35}));
  EXPECT_EQ(indexes({"--to", "2"}), (list{1, 2}));
  EXPECT_EQ(indexes({"--from", "11", "--limit", "1"}), (list{11}));
  EXPECT_EQ(indexes({"--limit", "3"}), (list{1, 2, 3}));

  const run_result beyond = lockstep_log({"dump", dir / "log", "--from", "36"});
  EXPECT_EQ(beyond.code, 1);
  EXPECT_THAT(beyond.err, HasSubstr("no such record: the log holds 1 to 35"));
}

TEST(lockstep_log_dump, json_lines_hold_whole_payloads) {
  const temp_dir dir;
  const std::string long_text(5000, 'x');
  writer log(dir / "log");
  log.append(long_text).append("\"quoted\"\n", record_kind{20}).append(std::string_view("\x00\xff", 2), data_record, 3);
  log.durable();
  const std::vector<std::string> lines = lines_of(lockstep_log({"dump", dir / "log", "-o", "json"}).out);
  ASSERT_EQ(lines.size(), 3);
  EXPECT_EQ(json::parse(lines[0]).at("payload"), long_text);
  EXPECT_EQ(json::parse(lines[1]), (json{{"index", 2},
                                         {"epoch", 1},
                                         {"kind", 20},
                                         {"length", 9},
                                         {"chain", hex_chain(*log.log().position_at(2))},
                                         {"payload", "\"quoted\"\n"}}));
  EXPECT_EQ(json::parse(lines[2]).at("payload"), (json{{"hex", "00ff"}}));
}

TEST(lockstep_log_dump, prints_what_is_good_before_damage_and_then_fails) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  flip_payload_byte(dir / "log", 13);
  const run_result result = lockstep_log({"dump", dir / "log"});
  EXPECT_EQ(result.code, 7);
  EXPECT_EQ(lines_of(result.out).size(), 12);
  EXPECT_THAT(result.err, HasSubstr("is corrupt: record 13: checksum mismatch"));
  EXPECT_EQ(lockstep_log({"dump", dir / "log", "--to", "12"}).code, 0);
  EXPECT_EQ(lockstep_log({"dump", dir / "log", "--from", "21"}).code, 0);
}

TEST(lockstep_log_dump, ends_at_a_torn_tail_with_a_warning) {
  const temp_dir dir;
  const position last = make_log(dir / "log", 35);
  append_to_file(segment(dir / "log", 31), half_a_record(last));
  const run_result result = lockstep_log({"dump", dir / "log"});
  EXPECT_EQ(result.code, 0);
  EXPECT_EQ(lines_of(result.out).size(), 35);
  EXPECT_THAT(result.err, HasSubstr("torn tail: opening the log cuts off from index 36 (record 36: cut off)"));
  EXPECT_EQ(lockstep_log({"dump", dir / "log", "--limit", "35"}).err, "");
}

TEST(lockstep_log_dump, reports_compacted_records) {
  const temp_dir dir;
  writer(dir / "log").append(35).durable().compact(21);
  EXPECT_EQ(lines_of(lockstep_log({"dump", dir / "log"}).out).size(), 15);
  EXPECT_EQ(lockstep_log({"dump", dir / "log"}).err, "");
  const run_result result = lockstep_log({"dump", dir / "log", "--from", "15"});
  EXPECT_EQ(result.code, 0);
  EXPECT_THAT(result.err, HasSubstr("records 15 to 20 are no longer kept"));
  EXPECT_THAT(lines_of(result.out).at(0), StartsWith("      21 "));
}

TEST(lockstep_log_dump, follows_the_writer_until_it_has_what_was_asked_for) {
  const temp_dir dir;
  writer log(dir / "log");
  log.append(5).durable();
  auto dumped = std::async(std::launch::async, [&] {
    return lockstep_log({"dump", dir / "log", "--follow", "--from", "3", "--limit", "8", "--payload", "none"});
  });
  for (int i = 0; i < 5; ++i) log.append(1).durable();
  const run_result result = dumped.get();
  EXPECT_EQ(result.code, 0) << result.err;
  const std::vector<std::string> lines = lines_of(result.out);
  ASSERT_EQ(lines.size(), 8u);
  EXPECT_EQ(std::stoull(lines.front()), 3u);
  EXPECT_EQ(std::stoull(lines.back()), 10u);
}

// --- diff

TEST(lockstep_log_diff, the_same_history_in_other_segments_is_equal) {
  const temp_dir dir;
  log_options large = small_segments();
  large.segment_bytes = 1 << 20;
  const position last = make_log(dir / "a", 35);
  writer(dir / "b", large).append(35).close();
  writer(dir / "c").append(35).durable().compact(21);
  for (const std::string other : {"a", "b", "c"}) {
    const run_result result = lockstep_log({"diff", dir / "a", dir / other});
    EXPECT_EQ(result.code, 0) << result.err;
    EXPECT_THAT(result.out, HasSubstr("Verdict:        equal\n"));
    EXPECT_THAT(result.out, HasSubstr("Last Common:    " + text_of(last) + "\n"));
  }
}

TEST(lockstep_log_diff, reports_a_prefix) {
  const temp_dir dir;
  make_log(dir / "a", 35);
  const position end = make_log(dir / "b", 34);
  make_log(dir / "empty", 0);
  const run_result shorter = lockstep_log({"diff", dir / "a", dir / "b"});
  EXPECT_EQ(shorter.code, 1);
  EXPECT_THAT(shorter.out, HasSubstr("the second is a prefix: the first goes on for 1 record\n"));
  EXPECT_THAT(shorter.out, HasSubstr("Last Common:    " + text_of(end) + "\n"));
  EXPECT_THAT(shorter.out, HasSubstr("Next In First:  35 "));
  EXPECT_THAT(shorter.out, HasSubstr("Next In Second: -\n"));
  const run_result longer = lockstep_log({"diff", dir / "empty", dir / "a"});
  EXPECT_EQ(longer.code, 1);
  EXPECT_THAT(longer.out, HasSubstr("the first is a prefix: the second goes on for 35 records\n"));
  EXPECT_THAT(longer.out, HasSubstr("empty (no records)\n"));
}

TEST(lockstep_log_diff, finds_the_first_differing_index_anywhere) {
  const temp_dir dir;
  log_options large = small_segments();
  large.segment_bytes = log_format::segment_header_bytes + 17 * 104;
  make_log(dir / "a", 35);
  for (const index_t common : std::vector<index_t>{0, 1, 9, 10, 11, 19, 20, 22, 30, 33, 34}) {
    const std::string other = dir / ("b" + std::to_string(common));
    const std::size_t rest = 40 - common;
    const position last_common = [&] {
      writer log(other, large);
      log.append(common).durable();
      const position last = log.log().last();
      log.append(rest, 2);
      return last;
    }();
    const run_result result = lockstep_log({"diff", dir / "a", other});
    const std::string next = std::to_string(common + 1);
    EXPECT_EQ(result.code, 1) << result.err;
    EXPECT_THAT(result.out, HasSubstr("Verdict:         different from index " + next + " on\n"));
    EXPECT_THAT(result.out, HasSubstr("First Differing: " + next + "\n"));
    EXPECT_THAT(result.out, HasSubstr("Last Common:     " + text_of(last_common) + "\n"));
    EXPECT_THAT(result.out, HasSubstr("Next In First:   " + next + "    1 data"));
    EXPECT_THAT(result.out, HasSubstr("Next In Second:  " + next + "    2 data"));
  }
}

TEST(lockstep_log_diff, reports_when_no_common_position_is_kept) {
  const temp_dir dir;
  make_log(dir / "a", 15);
  writer(dir / "b").append(5, 2).append(30, 2).durable().compact(11);
  writer(dir / "c").append(35).durable().compact(31);
  const run_result before = lockstep_log({"diff", dir / "a", dir / "b"});
  EXPECT_EQ(before.code, 1);
  EXPECT_THAT(before.out, HasSubstr("different at index 10, before which they keep nothing to compare\n"));
  EXPECT_THAT(before.out, HasSubstr("Last Common:     -\n"));
  const run_result apart = lockstep_log({"diff", dir / "a", dir / "c"});
  EXPECT_EQ(apart.code, 1);
  EXPECT_THAT(apart.out, HasSubstr("not comparable: one ends before the other begins to keep records\n"));
}

TEST(lockstep_log_diff, reads_no_payloads_far_from_the_difference) {
  const temp_dir dir;
  make_log(dir / "a", 95);
  writer(dir / "b").append(63).append(32, 2).close();
  flip_payload_byte(dir / "a", 5);
  EXPECT_THAT(lockstep_log({"diff", dir / "a", dir / "b"}).out, HasSubstr("different from index 64 on\n"));
  const run_result verified = lockstep_log({"diff", dir / "a", dir / "b", "--verify"});
  EXPECT_EQ(verified.code, 7);
  EXPECT_EQ(verified.out, "");
  EXPECT_THAT(verified.err, HasSubstr((dir / "a") + " is corrupt: record 5: checksum mismatch"));
}

TEST(lockstep_log_diff, damage_is_not_taken_for_a_difference) {
  const temp_dir dir;
  make_log(dir / "a", 95);
  make_log(dir / "longer", 96);
  writer(dir / "b").append(63).append(32, 2).close();
  // A damaged chain that the bisection may or may not meet must not show as the first difference.
  for (const index_t damaged :
       std::vector<index_t>{1, 2, 10, 11, 24, 30, 47, 48, 55, 59, 60, 61, 62, 63, 64, 65, 66, 70, 71, 90}) {
    const std::size_t chain = offset_of(damaged) + 24;
    const std::string file = segment(dir / "a", (damaged - 1) / per_segment * per_segment + 1);
    flip_byte(file, chain);
    const run_result different = lockstep_log({"diff", dir / "b", dir / "a"});
    if (different.code == 1) {
      EXPECT_THAT(different.out, HasSubstr("different from index 64 on\n")) << damaged;
    } else {
      EXPECT_EQ(different.code, 7) << damaged;
      EXPECT_THAT(different.err, HasSubstr("record " + std::to_string(damaged) + ": ")) << damaged;
    }
    flip_byte(file, chain);
  }
  flip_payload_byte(dir / "a", 93);
  EXPECT_EQ(lockstep_log({"diff", dir / "a", dir / "longer"}).code, 7);
}

TEST(lockstep_log_diff, json_has_the_same_facts) {
  const temp_dir dir;
  make_log(dir / "a", 35);
  writer(dir / "b").append(21).append(3, 2).close();
  const json different = json::parse(lockstep_log({"diff", dir / "a", dir / "b", "-o", "json"}).out);
  EXPECT_EQ(different.at("verdict"), "diverged");
  EXPECT_EQ(different.at("first_differing"), 22);
  EXPECT_EQ(different.at("last_common").at("index"), 21);
  EXPECT_EQ(different.at("next_in_first").at("payload"), payload(22));
  EXPECT_EQ(different.at("next_in_first").at("epoch"), 1);
  EXPECT_EQ(different.at("next_in_second").at("epoch"), 2);
  EXPECT_EQ(different.at("first").at("last").at("index"), 35);
  const json equal = json::parse(lockstep_log({"diff", dir / "a", dir / "a", "-o", "json"}).out);
  EXPECT_EQ(equal.at("verdict"), "equal");
  EXPECT_TRUE(equal.at("next_in_first").is_null());
}

// --- segments

TEST(lockstep_log_segments, lists_each_file_with_its_range) {
  const temp_dir dir;
  make_log(dir / "log", 35);
  const std::vector<std::string> lines = lines_of(lockstep_log({"segments", dir / "log"}).out);
  ASSERT_EQ(lines.size(), 5);
  EXPECT_THAT(lines[2], StartsWith("00000000000000000011.seg         11         20         5136"));
  EXPECT_THAT(lines[2], HasSubstr("sealed"));
  EXPECT_THAT(lines[4], HasSubstr("open"));
  const std::vector<std::string> as_json = lines_of(lockstep_log({"segments", dir / "log", "-o", "json"}).out);
  ASSERT_EQ(as_json.size(), 4);
  EXPECT_EQ(json::parse(as_json[3]).at("last"), 35);
  EXPECT_EQ(json::parse(as_json[1]).at("base").at("index"), 10);
}

}  // namespace
}  // namespace lockstep::e2e::log_tool
