#include "chat/transcript.hpp"

#include "chat/agreement.hpp"
#include "chat/protocol.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <functional>
#include <sstream>
#include <string>
#include <vector>

#include <sys/resource.h>
#include <unistd.h>

namespace lockstep::chat {
namespace {

using testing::HasSubstr;

class chat_transcript : public testing::Test {
 protected:
  chat_transcript() {
    std::string name = (std::filesystem::temp_directory_path() / "chat_transcript_XXXXXX").string();
    if (!::mkdtemp(name.data())) throw std::runtime_error("mkdtemp " + name);
    directory_ = name;
  }
  ~chat_transcript() override { std::filesystem::remove_all(directory_); }

  [[nodiscard]] std::string path(const std::string& name = "node_1_messages.jsonl") const {
    return (directory_ / name).string();
  }

  static ordered_message after(const position& before, const std::string& text) {
    ordered_message made;
    made.at = {before.epoch + (before.index % 3 == 0 ? 1 : 0), before.index + 1, 0};
    made.time_ns = 1'729'514'098'000'000'007 + before.index;
    made.client = 9999;
    made.text = text;
    made.sender = 0xfedcba9876543210;
    made.n = before.index + 1;
    made.at.chain = chain_of(before, made);
    return made;
  }

  /// Appends messages to the file.
  void write(const std::vector<std::string>& texts, const std::string& name = "node_1_messages.jsonl") const {
    transcript to(path(name));
    for (const std::string& text : texts) to.append(after(to.last(), text));
    EXPECT_FALSE(to.flush());
  }

  /// The texts of all lines.
  [[nodiscard]] std::vector<std::string> texts(const std::string& name = "node_1_messages.jsonl") const {
    std::vector<std::string> found;
    std::ifstream from(path(name));
    for (std::string line; std::getline(from, line);) found.push_back(parse_json(line).value().text);
    return found;
  }

  [[nodiscard]] std::string content(const std::string& name = "node_1_messages.jsonl") const {
    std::ostringstream all;
    all << std::ifstream(path(name)).rdbuf();
    return all.str();
  }
  void put(const std::string& text, const std::string& name = "node_1_messages.jsonl") const {
    std::ofstream(path(name), std::ios::trunc) << text;
  }

  std::filesystem::path directory_;
};

TEST_F(chat_transcript, a_message_is_a_human_readable_line) {
  write({"Hello from \"node 1\"!\n"});
  EXPECT_THAT(content(),
              testing::StartsWith(R"({"seq":1,"term":1,"time":"2024-10-21T12:34:58.000000007Z","client":9999,)"
                                  R"("text":"Hello from \"node 1\"!\n","sender":"fedcba9876543210","n":1,)"));
  EXPECT_THAT(content(), testing::EndsWith("\"}\n"));
}

TEST_F(chat_transcript, what_was_written_is_read_again) {
  const ordered_message one = after(position(), "✓ \\ \t");
  std::string json;
  append_json(json, one);
  json.pop_back();
  EXPECT_EQ(parse_json(json), one);
  for (std::size_t size = 0; size != json.size(); ++size) EXPECT_FALSE(parse_json(json.substr(0, size))) << size;
}

TEST_F(chat_transcript, what_a_terminal_would_obey_or_hide_is_escaped) {
  const std::string text = "é ✓ \x7f \u009b31m \u202egnp.exe \u2066 \u200b \U000e0041";
  const ordered_message one = after(position(), text);
  std::string json;
  append_json(json, one);
  EXPECT_THAT(json, HasSubstr(R"("text":"é ✓ \u007f \u009b31m \u202egnp.exe \u2066 \u200b \udb40\udc41",)"));
  json.pop_back();
  EXPECT_EQ(parse_json(json), one);
}

TEST_F(chat_transcript, it_knows_where_it_has_other_messages) {
  write({"a", "b", "c"}, "1");
  transcript one(path("1"));
  position last;
  std::vector<position> others;
  for (const char* const text : {"a", "x", "c", "d"}) others.push_back(last = after(last, text).at);
  EXPECT_FALSE(one.has_other(others[0]));
  EXPECT_TRUE(one.has_other(others[1]));
  EXPECT_TRUE(one.has_other(others[2])) << "what is before it is another one";
  EXPECT_FALSE(one.has_other(others[3])) << "it does not reach so far";
}

TEST_F(chat_transcript, it_continues_where_it_ended) {
  write({"a", "b"});
  write({"c"});
  const transcript again(path());
  EXPECT_EQ(again.last().index, 3u);
  EXPECT_EQ(again.dropped(), 0u);
  EXPECT_EQ(texts(), (std::vector<std::string>{"a", "b", "c"}));
}

TEST_F(chat_transcript, an_edited_line_is_dropped_with_all_after_it) {
  write({"price 101", "price 102", "price 103"});
  std::string all = content();
  put(all.replace(all.find("price 102"), 9, "price 902"));
  const transcript edited(path());
  EXPECT_EQ(edited.last().index, 1u);
  EXPECT_EQ(edited.flaw(), "line 2 was changed, or is torn");
  EXPECT_EQ(texts(), std::vector<std::string>{"price 101"});
}

TEST_F(chat_transcript, an_outside_change_is_noticed_and_starts_a_new_file) {
  write({"a", "b"});
  transcript of(path());
  std::error_code failed;
  ASSERT_TRUE(of.is_intact(failed));
  const std::function<void()> slips[] = {
      [this] { put(""); },                                                     // logrotate's copytruncate
      [this] { std::filesystem::remove(path()); },                             // "clear the logs"
      [this] { std::ofstream(path(), std::ios::app) << "a line of mine\n"; },  // an editor, or a shell
      [this] { std::filesystem::rename(path(), path() + ".1"); },              // logrotate's create
  };
  for (const std::function<void()>& slip : slips) {
    slip();
    EXPECT_FALSE(of.is_intact(failed));
    EXPECT_FALSE(failed);
    EXPECT_EQ(of.last(), position());
    for (const char* const text : {"a", "b"}) of.append(after(of.last(), text));
    EXPECT_FALSE(of.flush());
    EXPECT_EQ(texts(), (std::vector<std::string>{"a", "b"})) << "without zeros before it";
    EXPECT_TRUE(of.is_intact(failed));
  }
  std::filesystem::remove_all(directory_);
  EXPECT_FALSE(of.is_intact(failed));
  EXPECT_EQ(failed, std::errc::no_such_file_or_directory);
  std::filesystem::create_directory(directory_);
  EXPECT_FALSE(of.is_intact(failed));
  of.append(after(of.last(), "a"));
  EXPECT_FALSE(of.flush());
  EXPECT_EQ(texts(), std::vector<std::string>{"a"});
}

TEST_F(chat_transcript, a_message_that_finds_no_room_leaves_no_half_line) {
  write({"a"});
  rlimit before{};
  ASSERT_EQ(::getrlimit(RLIMIT_FSIZE, &before), 0);
  const auto ignored = std::signal(SIGXFSZ, SIG_IGN);
  const rlimit little{std::filesystem::file_size(path()) + 300, before.rlim_max};
  transcript of(path());
  ASSERT_EQ(::setrlimit(RLIMIT_FSIZE, &little), 0);
  of.append(after(of.last(), "b"));
  of.append(after(of.last(), std::string(1000, 'c')));
  const std::error_code failed = of.flush();
  ::setrlimit(RLIMIT_FSIZE, &before);
  std::signal(SIGXFSZ, ignored);
  EXPECT_EQ(failed, std::errc::file_too_large);
  EXPECT_EQ(of.last().index, 2u);
  EXPECT_EQ(texts(), (std::vector<std::string>{"a", "b"}));
  std::error_code ec;
  EXPECT_TRUE(of.is_intact(ec));
  of.append(after(of.last(), "c"));
  EXPECT_FALSE(of.flush());
  EXPECT_EQ(texts(), (std::vector<std::string>{"a", "b", "c"}));
}

TEST_F(chat_transcript, it_can_be_set_aside) {
  write({"a", "b"});
  transcript of(path());
  EXPECT_EQ(of.set_aside(), path() + ".1");
  EXPECT_EQ(of.last(), position());
  EXPECT_EQ(texts(), std::vector<std::string>());
  EXPECT_EQ(texts("node_1_messages.jsonl.1"), (std::vector<std::string>{"a", "b"}));
  of.append(after(of.last(), "c"));
  EXPECT_EQ(of.set_aside(), path() + ".2");
  EXPECT_EQ(texts("node_1_messages.jsonl.2"), std::vector<std::string>{"c"});
}

TEST_F(chat_transcript, messages_that_leave_the_order_are_appended_to_those_saved_before) {
  const ordered_message one = after(position(), "a");
  const ordered_message two = after(one.at, "b");
  save_messages(path("left"), {one});
  save_messages(path("left"), {two});
  EXPECT_EQ(texts("left"), (std::vector<std::string>{"a", "b"}));
  EXPECT_THROW(save_messages(path("none/left"), {one}), std::system_error);
}

TEST_F(chat_transcript, a_torn_end_is_dropped_wherever_it_is_torn) {
  write({"a", "b", "c"});
  const std::string all = content();
  const std::size_t third = all.find(R"({"seq":3)");
  for (std::size_t size = third; size != all.size(); ++size) {
    put(all.substr(0, size));
    const transcript torn(path());
    EXPECT_EQ(torn.last().index, 2u) << size;
    EXPECT_EQ(torn.dropped(), size - third);
    EXPECT_EQ(content(), all.substr(0, third));
  }
}

TEST_F(chat_transcript, what_follows_a_gap_or_zeros_is_dropped) {
  write({"a", "b", "c"});
  const std::string all = content();
  const std::size_t second = all.find(R"({"seq":2)");
  const std::size_t third = all.find(R"({"seq":3)");
  put(all.substr(0, second) + all.substr(third));
  EXPECT_EQ(transcript(path()).last().index, 1u);
  put(all.substr(0, second) + std::string(third - second, '\0') + all.substr(third));
  EXPECT_EQ(transcript(path()).last().index, 1u);
}

TEST_F(chat_transcript, messages_can_be_truncated) {
  write({"a", "b", "c"});
  transcript of(path());
  of.append(after(of.last(), "d"));
  of.truncate(1);
  EXPECT_EQ(of.last().index, 1u);
  of.append(after(of.last(), "other"));
  EXPECT_FALSE(of.flush());
  EXPECT_EQ(texts(), (std::vector<std::string>{"a", "other"}));
  of.truncate(0);
  EXPECT_EQ(of.last(), position());
  EXPECT_EQ(content(), "");
}

// --- chat_log verify

TEST_F(chat_transcript, equal_files_agree) {
  write({"a", "b"}, "1");
  write({"a", "b"}, "2");
  const verification done = verify_files({path("1"), path("2")});
  EXPECT_TRUE(done.agree);
  EXPECT_THAT(done.text, HasSubstr("OK: all 2 have the same 2 messages in the same order\n"));
}

TEST_F(chat_transcript, what_an_editor_or_a_running_node_leaves_at_the_end_is_mentioned) {
  write({"a", "b"}, "1");
  const std::string all = content("1");
  EXPECT_THAT(verify_files({path("1")}).text, HasSubstr("OK: 2 messages in one order\n"));
  put(all + "\n", "1");
  EXPECT_THAT(verify_files({path("1")}).text, HasSubstr("; an empty line at the end\nOK: 2 messages"));
  put(all.substr(0, all.size() - 5), "1");
  EXPECT_THAT(verify_files({path("1")}).text, HasSubstr("; the last line, 2, is incomplete\nOK: 1 messages"));
}

TEST_F(chat_transcript, one_that_is_behind_agrees) {
  write({"a", "b", "c"}, "1");
  write({"a"}, "2");
  const verification done = verify_files({path("1"), path("2")});
  EXPECT_TRUE(done.agree);
  EXPECT_THAT(done.text, HasSubstr("OK: the same order in all 2, of which some have 1 and some 3 messages\n"));
}

TEST_F(chat_transcript, another_order_is_found_and_both_are_named) {
  write({"a", "b", "c"}, "1");
  write({"a", "c", "b"}, "2");
  const verification done = verify_files({path("1"), path("2")});
  EXPECT_FALSE(done.agree);
  EXPECT_THAT(done.text, HasSubstr("DIFFERENT: seq=2 is 'b' in " + path("1") + " and 'c' in " + path("2")));
}

TEST_F(chat_transcript, a_changed_word_is_found_though_all_files_have_it) {
  write({"a", "yes", "c"}, "1");
  std::string all = content("1");
  put(all.replace(all.find("yes"), 3, "not"), "1");
  put(all, "2");
  const verification done = verify_files({path("1"), path("2")});
  EXPECT_FALSE(done.agree);
  EXPECT_THAT(done.text, HasSubstr("seq=2 was changed, or an earlier message was"));
}

TEST_F(chat_transcript, a_file_that_cannot_be_read_is_named) {
  EXPECT_THROW((void)verify_files({path("none")}), std::system_error);
}

}  // namespace
}  // namespace lockstep::chat
