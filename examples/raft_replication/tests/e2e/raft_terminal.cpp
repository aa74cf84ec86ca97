// Line editing in the shell of raft_node.
#include "support/own_terminal.hpp"
#include "support/raft_group.hpp"

namespace lockstep::e2e {
namespace {

TEST(raft_terminal, what_is_printed_appears_above_the_line_that_is_typed) {
  const raft_group group(1);
  own_terminal at(group.command(1));
  at.screen().wait_for("leads term");
  at.type("WATCH k\r");
  at.screen().wait_for("OK watching");
  // Longer than a row of 40 columns, and with the cursor not at its end.
  const std::string typed = "PUT k 'a value that is longer than a row";
  at.type(typed + "\x1b[D\x1b[D\x1b[D");
  at.screen().wait_for_text("\b\b\b");
  EXPECT_EQ(group.ctl({"put", "k", "other"}).code, 0);
  at.screen().wait_for("WATCH k -> other");
  at.type("\x05!'\r");
  at.screen().wait_for("WATCH k -> \"a value that is longer than a row!\"");
  // One row up, and all below it erased; then the line of the watch, then what was typed, again.
  const std::string seen = at.screen().text();
  const std::size_t printed = seen.find("\r\x1b[1A\x1b[JWATCH k -> other\r\n");
  ASSERT_NE(printed, std::string::npos) << seen;
  EXPECT_EQ(seen.find("raft 1> PUT k 'a value", printed), seen.find("raft 1> ", printed)) << seen;
  at.type("EXIT\r");
  EXPECT_EQ(at.wait_exit(), 0) << at.screen().text();
}

TEST(raft_terminal, ctrl_c_and_the_end_of_input_leave_cleanly) {
  for (const char* const key : {"\x03", "\x04"}) {
    const raft_group group(1);
    own_terminal at(group.command(1));
    at.screen().wait_for_text("raft 1> ");
    at.screen().wait_for("leads term");
    at.type(key);
    EXPECT_EQ(at.wait_exit(), 0) << at.screen().text();
    EXPECT_THAT(at.screen().text(), HasSubstr("stopped; applied up to index"));
  }
}

TEST(raft_terminal, what_is_typed_is_utf8) {
  const raft_group group(1);
  own_terminal at(group.command(1));
  at.screen().wait_for("leads term");
  // A character may come in two pieces.
  at.type("PUT stadt \"Z\xc3");
  at.screen().wait_for_text("\"Z");
  at.type("\xbcrich é 日本!\x7f\"\r");
  at.screen().wait_for("OK index=");
  EXPECT_EQ(group.ctl({"get", "stadt"}).out, "Zürich é 日本\n");
  // Two lines at once, and one much longer than libedit's first buffers.
  std::string words;
  while (words.size() < 6000) words += "Zürich 日本 ";
  at.type("PUT long \"" + words + "\"\rWATCH long\r");
  at.screen().wait_for("OK watching");
  EXPECT_EQ(group.ctl({"get", "long"}).out, words + "\n");
}

TEST(raft_terminal, tab_completes_a_command_and_is_a_tab_in_a_value) {
  const raft_group group(1);
  own_terminal at(group.command(1));
  at.screen().wait_for("leads term");
  at.type("pu\tk 'a\tb'\r");
  at.screen().wait_for("OK index=");
  EXPECT_EQ(group.ctl({"get", "k"}).out, "a\tb\n");
  at.type("m\t\r");
  at.screen().wait_for("ADDRESS|voter");
}

TEST(raft_terminal, no_key_makes_the_node_wait_for_the_next_one) {
  const raft_group group(1);
  own_terminal at(group.command(1));
  at.screen().wait_for("leads term");
  at.type("PUT k typed\r");
  at.screen().wait_for("OK index=");
  for (const char* const key : {"\x1b", "\x12", "\x16", "\x1b[", "A", "\xc3", "\xa9", "\x1bx", "\x1b[2~"}) {
    at.type(key);
    const run_result put = group.ctl({"--timeout", "20s", "put", "k", "other"});
    ASSERT_EQ(put.code, 0) << testing::PrintToString(key) << put.err;
  }
  // Ctrl+U and Enter, and in a new line Ctrl+R finds the one that contains what is typed.
  const std::size_t from = at.screen().line_count();
  at.type("\x15\rtyped\x12\r");
  at.screen().wait_for("OK index=", from);
  EXPECT_EQ(group.ctl({"get", "k"}).out, "typed\n");
  at.type("EXIT\r");
  EXPECT_EQ(at.wait_exit(), 0) << at.screen().text();
}

}  // namespace
}  // namespace lockstep::e2e
