// All commands on a log with atomic groups.
#include "logs.hpp"

namespace lockstep::e2e::log_tool {
namespace {

// Appends records 1 and 2, and 3 to 5 as a group. Returns the position before the group.
position make_log_with_group(const std::string& directory) {
  writer to(directory);
  const position before = to.append(2).log().last();
  to.log().append_all(1, {as_bytes(payload(3)), as_bytes(payload(4)), as_bytes(payload(5))});
  return before;
}

TEST(lockstep_log_groups, dump_marks_the_records_that_a_group_continues_after) {
  const temp_dir dir;
  make_log_with_group(dir / "log");
  std::vector<record_kind> kinds;
  for (const std::string& line : lines_of(lockstep_log({"dump", dir / "log", "-o", "json"}).out))
    kinds.push_back(json::parse(line).at("kind").get<record_kind>());
  EXPECT_THAT(kinds, testing::ElementsAre(data_record, data_record, continued_record, continued_record, data_record));
}

TEST(lockstep_log_groups, each_command_leaves_out_a_torn_group_as_opening_does) {
  for (const std::size_t end : {offset_of(5), offset_of(5) + 50}) {
    const temp_dir dir;
    const std::string log = dir / "log";
    write_file(log + "/watermark", watermark_bytes(make_log_with_group(log)));
    std::filesystem::resize_file(segment(log, 1), end);
    const run_result dumped = lockstep_log({"dump", log});
    EXPECT_EQ(lines_of(dumped.out).size(), 2);
    EXPECT_THAT(dumped.err, HasSubstr("cuts off from index 3"));
    const json verified = json::parse(lockstep_log({"verify", log, "-o", "json"}).out);
    EXPECT_EQ(verified.at("verdict"), "torn_tail");
    EXPECT_EQ(verified.at("records"), 2);
    EXPECT_EQ(json::parse(lockstep_log({"segments", log, "-o", "json"}).out).at("last"), 2);
    make_log(dir / "without", 2);
    EXPECT_EQ(json::parse(lockstep_log({"diff", log, dir / "without", "-o", "json"}).out).at("verdict"), "equal");
    EXPECT_EQ(writer(log).close().index, 2);
  }
}

TEST(lockstep_log_groups, dump_warns_if_damage_stops_it_inside_a_group) {
  const temp_dir dir;
  make_log_with_group(dir / "log");
  flip_payload_byte(dir / "log", 5);
  EXPECT_EQ(lockstep_log({"verify", dir / "log"}).code, 7);
  const run_result dumped = lockstep_log({"dump", dir / "log"});
  EXPECT_EQ(dumped.code, 7);
  EXPECT_EQ(lines_of(dumped.out).size(), 4);
  EXPECT_THAT(dumped.err, HasSubstr("from index 3 on are only a part of an atomic group"));
  flip_payload_byte(dir / "log", 3);
  EXPECT_THAT(lockstep_log({"dump", dir / "log"}).err, Not(HasSubstr("atomic group")));
}

}  // namespace
}  // namespace lockstep::e2e::log_tool
