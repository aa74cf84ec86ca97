#include "chat/typed.hpp"

#include <gtest/gtest.h>

#include <string>

namespace lockstep::chat {
namespace {

std::string refused(std::string_view line) {
  try {
    (void)parse_typed(line);
  } catch (const std::invalid_argument& error) {
    return error.what();
  }
  return "";
}

TEST(chat_typed, a_line_without_a_leading_slash_is_a_message) {
  EXPECT_EQ(parse_typed(" Hello / there ").text, " Hello / there ");
  EXPECT_EQ(parse_typed("from Windows\r").text, "from Windows");
  EXPECT_EQ(parse_typed("//quit").text, "/quit");
  EXPECT_EQ(parse_typed("//quit").is, wish::say);
  EXPECT_EQ(parse_typed(" \t\r").is, wish::nothing);
  EXPECT_EQ(parse_typed("").is, wish::nothing);
}

TEST(chat_typed, commands) {
  EXPECT_EQ(parse_typed("/quit").is, wish::quit);
  EXPECT_EQ(parse_typed("/retry ").is, wish::retry);
  EXPECT_EQ(parse_typed("/who").is, wish::who);
  EXPECT_EQ(parse_typed("/help").is, wish::help);
  EXPECT_EQ(parse_typed("/history").count, 20u);
  EXPECT_EQ(parse_typed("/history  7 ").count, 7u);
  EXPECT_EQ(refused("/history many"), "/history takes a number, not 'many'");
  EXPECT_EQ(refused("/history -1"), "/history takes a number, not '-1'");
  EXPECT_EQ(refused("/history 0"), "/history 0 shows nothing: how many messages?");
  EXPECT_EQ(refused("/frob x"), "unknown command '/frob x'; /help lists them, //text sends /text");
  EXPECT_NE(refused("/quit now"), "");
}

}  // namespace
}  // namespace lockstep::chat
