// The command line of lockstep-log, and the byte examples of docs/formats.md.
#include "logs.hpp"

#include "lockstep/frame/codec.hpp"
#include "lockstep/frame/hello.hpp"

namespace lockstep::e2e::log_tool {
namespace {

// --- the examples of docs/formats.md

std::string hex(bytes_view bytes) {
  std::string text;
  for (const std::byte each : bytes) {
    std::array<char, 4> two;
    std::snprintf(two.data(), two.size(), "%02x", static_cast<unsigned>(each));
    text += two.data();
  }
  return text;
}

TEST(formats, match_the_documented_bytes) {
  const bytes_view hello_text = as_bytes("hello");
  std::array<std::byte, 40> bytes;
  const position at = log_codec::encode_record(bytes.data(), {}, 1, data_record, {&hello_text, 1});
  EXPECT_EQ(hex(bytes),
            "0500000081be77ec01000000000000000001000000000000c20552773b17a940"
            "68656c6c6f000000");

  segment_header header;
  header.flags = log_format::predecessor_sealed;
  header.base = at;
  header.previous_first = 1;
  header.predecessor_bytes = log_format::segment_header_bytes + bytes.size();
  header.created_ns = 1'700'000'000'000'000'000;
  header.in_flight_limit = 16 << 20;
  std::array<std::byte, log_format::segment_header_bytes> page;
  header.encode(page);
  EXPECT_EQ(hex(bytes_view(page).first(80)),
            "4c4f434b534547310100000001000000"
            "01000000000000000100000000000000"
            "c20552773b17a9400100000000000000"
            "281000000000000000002a36fe9c9717"
            "00000001000000006057eb1bab2f83d5");

  std::array<std::byte, frame_header_bytes> frame;
  encode_frame_header(frame.data(), {4, frame_flag::none, 7}, 5, xxh3_64(hello_text));
  EXPECT_EQ(hex(frame), "05000000040000000700000000000000c13a167560be4f1f");
  encode_frame_header(frame.data(), {22, frame_flag::self_checked, 7}, 40, 0);
  EXPECT_EQ(hex(frame), "2800000016010000070000000000000039f8f5c8b531d896");

  hello offer;
  offer.node = 2;
  offer.cluster = "orders";
  byte_buffer encoded;
  encode_hello(encoded, offer);
  EXPECT_EQ(hex(encoded.view()),
            "6c6f636b737465700100310001000000"
            "02000000000000000000000000000000"
            "066f72646572730000a115d40d4c18d09f");
}

// --- the command line

TEST(lockstep_log_cli, help_begins_with_examples_and_ends_with_exit_codes) {
  for (const std::vector<std::string>& command :
       {std::vector<std::string>{}, {"verify"}, {"dump"}, {"diff"}, {"segments"}}) {
    std::vector<std::string> arguments = command;
    arguments.push_back("--help");
    const run_result result = lockstep_log(arguments);
    EXPECT_EQ(result.code, 0);
    EXPECT_THAT(result.out, StartsWith("Examples:\n  # "));
    EXPECT_THAT(result.out, HasSubstr("\n  lockstep-log " + (command.empty() ? "verify" : command.front())));
    EXPECT_THAT(result.out, HasSubstr("Exit codes:"));
    EXPECT_EQ(result.err, "");
  }
}

TEST(lockstep_log_cli, prints_its_version) {
  const run_result result = lockstep_log({"--version"});
  EXPECT_EQ(result.code, 0);
  EXPECT_THAT(result.out, StartsWith("lockstep-log "));
}

TEST(lockstep_log_cli, wrong_arguments_are_named_and_exit_with_2) {
  const temp_dir dir;
  make_log(dir / "log", 1);
  const std::vector<std::pair<std::vector<std::string>, std::string>> cases{
      {{}, "a command is missing"},
      {{"frobnicate"}, "frobnicate"},
      {{"verify"}, "DIR"},
      {{"verify", dir / "log", "--frobnicate"}, "--frobnicate"},
      {{"verify", dir / "log", "--threads", "0"}, "'0': expected a number from 1 to 256"},
      {{"verify", dir / "log", "-o", "yaml"}, "'yaml': expected text or json"},
      {{"dump", dir / "log", "--from", "0"}, "'0': expected an index, from 1 on"},
      {{"dump", dir / "log", "--from", "-1"}, "'-1': expected an index, from 1 on"},
      {{"dump", dir / "log", "--payload", "xml"}, "'xml': expected none, text or hex"},
      {{"dump", dir / "log", "--from", "9", "--to", "8"}, "--from 9 is greater than --to 8"},
      {{"diff", dir / "log"}, "SECOND"},
  };
  for (const auto& [arguments, text] : cases) {
    const run_result result = lockstep_log(arguments);
    EXPECT_EQ(result.code, 2) << text;
    EXPECT_EQ(result.out, "");
    EXPECT_THAT(result.err, StartsWith("lockstep-log: error: "));
    EXPECT_THAT(result.err, HasSubstr(text));
  }
}

TEST(lockstep_log_cli, a_path_that_is_not_a_log_directory_is_a_usage_error) {
  const temp_dir dir;
  make_log(dir / "log", 1);
  write_file(dir / "file", "text");
  for (const std::string command : {"verify", "dump", "segments"}) {
    EXPECT_EQ(lockstep_log({command, dir / "missing"}).code, 2);
    EXPECT_THAT(lockstep_log({command, dir / "missing"}).err, HasSubstr("there is no directory " + (dir / "missing")));
    EXPECT_EQ(lockstep_log({command, dir / "file"}).code, 2);
    EXPECT_THAT(lockstep_log({command, dir / "file"}).err, HasSubstr("is not a directory"));
    const run_result above = lockstep_log({command, dir.path().string()});
    EXPECT_EQ(above.code, 2);
    EXPECT_THAT(above.err, HasSubstr("is not a log directory: it holds no segment; " + (dir / "log") + " does"));
  }
  EXPECT_EQ(lockstep_log({"diff", dir / "log", dir / "missing"}).code, 2);
  EXPECT_EQ(lockstep_log({"diff", dir / "missing", dir / "log"}).code, 2);
}

// The data directories of the other programs have their own lock file, and the log in a subdirectory.
TEST(lockstep_log_cli, a_data_directory_is_not_taken_for_an_empty_log) {
  const temp_dir dir;
  for (const std::string data : {"a", "b"}) {
    std::filesystem::create_directory(dir / data);
    write_file((dir / data) + "/LOCK", "1\n");
    make_log((dir / data) + "/log", data == "a" ? 1 : 2);
  }
  for (const std::string command : {"verify", "dump", "segments"}) {
    const run_result above = lockstep_log({command, dir / "a"});
    EXPECT_EQ(above.code, 2) << command;
    EXPECT_THAT(above.err, HasSubstr((dir / "a") + "/log does")) << command;
  }
  EXPECT_EQ(lockstep_log({"diff", dir / "a", dir / "b"}).code, 2);
}

TEST(lockstep_log_cli, a_file_of_saved_records_is_read_as_a_log_of_its_own) {
  const temp_dir dir;
  make_log(dir / "log", 15);
  const std::string saved = dir / "diverged-11-1.records";
  std::filesystem::copy_file(segment(dir / "log", 11), saved);
  const run_result dumped = lockstep_log({"dump", saved});
  EXPECT_EQ(dumped.code, 0) << dumped.err;
  EXPECT_EQ(lines_of(dumped.out).size(), 5u);
  EXPECT_THAT(dumped.out, HasSubstr("payload 11"));
  EXPECT_EQ(lockstep_log({"verify", saved}).code, 0);
}

}  // namespace
}  // namespace lockstep::e2e::log_tool
