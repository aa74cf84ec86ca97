#include "chat/text.hpp"

#include "kit/terminal.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::chat {
namespace {

using lines = std::vector<std::string>;

struct chat_text : testing::Test {
  chat_text() { examples::use_utf8(); }
};
struct chat_line_editor : chat_text {};

TEST_F(chat_text, columns_are_what_a_terminal_shows_and_not_bytes) {
  EXPECT_EQ(columns("abc"), 3u);
  EXPECT_EQ(columns("Grüße"), 5u);
  EXPECT_EQ(columns("日本"), 4u);
  EXPECT_EQ(columns("e\u0301"), 1u) << "a letter and its accent";
}

TEST_F(chat_text, what_others_write_cannot_move_the_cursor_and_keeps_its_backslashes) {
  EXPECT_EQ(printable("C:\\dir \x1b[2J\xff Grüße\n"), "C:\\dir \\x1b[2J\\xff Grüße\\x0a");
}

TEST_F(chat_text, joiners_belong_to_words_and_a_tab_is_a_space) {
  const std::string family = "\U0001F468\u200D\U0001F469\u200D\U0001F467";
  const std::string persian = "\u0645\u06CC\u200C\u062E\u0648\u0627\u0647\u0645";
  EXPECT_EQ(printable(family + " " + persian), family + " " + persian);
  EXPECT_EQ(printable("paid\t1\t200"), "paid 1 200");
  EXPECT_EQ(printable("\u202egnp.exe"), "\\xe2\\x80\\xaegnp.exe") << "what reorders text";
  line_editor line;
  line.insert(family + "\t" + persian);
  EXPECT_EQ(line.take(), family + " " + persian);
}

TEST_F(chat_text, long_lines_break_at_spaces_or_in_words_that_are_longer) {
  EXPECT_EQ(wrapped("", 5), lines{""});
  EXPECT_EQ(wrapped("abcde", 5), lines{"abcde"});
  EXPECT_EQ(wrapped("abc de fgh", 6), (lines{"abc de", "fgh"}));
  EXPECT_EQ(wrapped("abc defg", 6), (lines{"abc", "defg"}));
  EXPECT_EQ(wrapped("abcdefgh i", 3), (lines{"abc", "def", "gh", "i"}));
  EXPECT_EQ(wrapped("日本語", 5), (lines{"日本", "語"}));
  EXPECT_EQ(wrapped("日本", 1), (lines{"日", "本"})) << "too narrow, and yet nothing is lost";
  EXPECT_EQ(wrapped("abc ", 3), lines{"abc"});
}

TEST_F(chat_line_editor, edits_whole_characters) {
  line_editor line;
  line.insert("Grüe\u0301 da");
  for (int i = 0; i != 3; ++i) line.left();
  line.erase_before();
  EXPECT_EQ(line.text(), "Grü da");
  line.left();
  line.erase_after();
  EXPECT_EQ(line.text(), "Gr da");
  line.insert("a\tb\x1b");
  EXPECT_EQ(line.text(), "Gra b da") << "without what is not printable";
  line.end();
  line.erase_word_before();
  EXPECT_EQ(line.text(), "Gra b ");
  line.home();
  line.right();
  line.erase_all_after();
  EXPECT_EQ(line.text(), "G");
  line.erase_all_before();
  line.erase_before();
  line.erase_after();
  line.left();
  line.right();
  EXPECT_EQ(line.text(), "");
}

TEST_F(chat_line_editor, recalls_earlier_lines_and_returns_to_the_unfinished_one) {
  line_editor line;
  for (const char* const each : {"one", "two", "two", ""}) {
    line.insert(each);
    EXPECT_EQ(line.take(), each);
  }
  line.insert("thr");
  line.older();
  EXPECT_EQ(line.text(), "two");
  line.older();
  line.older();
  EXPECT_EQ(line.text(), "one");
  line.newer();
  line.newer();
  line.newer();
  EXPECT_EQ(line.text(), "thr");
}

TEST_F(chat_line_editor, shows_the_part_with_the_cursor) {
  line_editor line;
  line.insert("abcdef");
  EXPECT_EQ(line.shown(10).text, "abcdef");
  EXPECT_EQ(line.shown(10).cursor, 6u);
  EXPECT_EQ(line.shown(4).text, "def");
  EXPECT_EQ(line.shown(4).cursor, 3u);
  line.home();
  EXPECT_EQ(line.shown(4).text, "abcd");
  EXPECT_EQ(line.shown(4).cursor, 0u);
  line.erase_all_after();
  line.insert("日本語");
  EXPECT_EQ(line.shown(4).text, "語");
  EXPECT_EQ(line.shown(4).cursor, 2u);
}

}  // namespace
}  // namespace lockstep::chat
