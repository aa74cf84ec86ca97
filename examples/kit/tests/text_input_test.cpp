#include "kit/text_input.hpp"

#include <cstdio>
#include <fstream>
#include <stdexcept>
#include <vector>

#include <unistd.h>

#include <gtest/gtest.h>

namespace lockstep::examples {
namespace {

using namespace std::string_literals;

std::string utf16(std::u16string_view text, bool big, bool mark) {
  std::string bytes;
  const auto add = [&](char16_t unit) {
    const char low = static_cast<char>(unit & 0xffU);
    const char high = static_cast<char>(unit >> 8U);
    bytes += big ? std::string{high, low} : std::string{low, high};
  };
  if (mark) add(0xfeff);
  for (const char16_t unit : text) add(unit);
  return bytes;
}

/// The lines of `bytes` that arrive in pieces of `size`.
std::vector<std::string> lines_of(std::string_view bytes, std::size_t size) {
  line_splitter splitter;
  for (std::size_t at = 0; at < bytes.size(); at += size) splitter.add(bytes.substr(at, size));
  splitter.finish();
  std::vector<std::string> lines;
  while (auto line = splitter.take()) lines.push_back(*line);
  return lines;
}

const std::vector<std::string> script{"PUT city \"Zürich\"", "GET 🦀"};

TEST(line_splitter, gives_the_same_lines_however_a_script_was_saved) {
  const std::string plain = "PUT city \"Zürich\"\nGET 🦀";
  const std::u16string wide = u"PUT city \"Zürich\"\r\nGET 🦀\r\n";
  for (const std::string& saved : {plain, plain + "\n", "\xef\xbb\xbf" + plain, "PUT city \"Zürich\"\r\nGET 🦀\r\n"s,
                                   "PUT city \"Zürich\"\rGET 🦀\r"s, utf16(wide, false, true),
                                   utf16(wide, true, true), utf16(wide, false, false), utf16(wide, true, false)}) {
    for (const std::size_t size : {4U, 5U, 7U, 1000U}) EXPECT_EQ(lines_of(saved, size), script) << saved;
  }
  for (const std::string& saved : {plain, "\xef\xbb\xbf" + plain, utf16(wide, false, true)}) {
    EXPECT_EQ(lines_of(saved, 1), script) << "byte by byte";
  }
}

TEST(line_splitter, keeps_what_is_text) {
  EXPECT_EQ(lines_of("a\0b\n\xe9t\xe9\n50%\r100%\nx\n"s, 1000),
            (std::vector<std::string>{"a\0b"s, "\xe9t\xe9", "50%\r100%", "x"}))
      << "a zero byte, an old code page, and a progress bar";
  EXPECT_EQ(lines_of("\n\n", 1), (std::vector<std::string>{"", ""}));
  EXPECT_EQ(lines_of("", 1), std::vector<std::string>());
}

TEST(line_splitter, gives_a_line_at_once) {
  line_splitter splitter;
  splitter.add("x\n");
  EXPECT_EQ(splitter.take(), "x");
  splitter.add("y");
  EXPECT_TRUE(splitter.empty());
  splitter.add("\r\n");
  EXPECT_EQ(splitter.take(), "y");
}

TEST(line_splitter, refuses_a_line_as_soon_as_it_passes_the_limit_and_continues_after_it) {
  for (const std::string end : {"\n", "\r\n", "\r"}) {
    line_splitter splitter(4);
    for (const char each : "1234" + end + "12345") splitter.add({&each, 1});
    EXPECT_EQ(splitter.take(), "1234");
    EXPECT_THROW((void)splitter.take(), line_too_long);
    splitter.add("67890123");
    EXPECT_TRUE(splitter.empty()) << "one refusal for one line";
    splitter.add("4" + end + "next" + end + "whole" + end + "last one");
    splitter.finish();
    EXPECT_EQ(splitter.take(), "next");
    EXPECT_THROW((void)splitter.take(), line_too_long);
    EXPECT_THROW((void)splitter.take(), line_too_long);
    EXPECT_TRUE(splitter.empty());
  }
}

TEST(clean_text, is_utf8_with_plain_spaces_and_line_ends) {
  EXPECT_EQ(clean_text("\xef\xbb\xbfport:\u00a05001\r\nhost: é\r"), "port: 5001\nhost: é\n");
  EXPECT_EQ(clean_text(utf16(u"port: 5001\r\nhost: 🦀", false, true)), "port: 5001\nhost: 🦀");
  EXPECT_EQ(clean_text("# caf\xe9\nport: 1"), "# caf\xe9\nport: 1") << "a comment in an old code page does no harm";
}

std::string refusal(const std::string& bytes) {
  try {
    (void)clean_text(bytes);
  } catch (const std::invalid_argument& error) {
    return error.what();
  }
  return "accepted";
}

TEST(clean_text, names_what_is_no_text) {
  EXPECT_EQ(refusal("a\nb\0c"s), "line 2 has a zero byte: it is no text");
  EXPECT_EQ(refusal("\xff\xfe\0\0a\0\0\0"s), "it is UTF-32: save it as UTF-8");
}

TEST(read_text, names_the_file_and_the_cause) {
  const auto why = [](const std::string& path) {
    try {
      return read_text(path, 10);
    } catch (const std::invalid_argument& error) {
      return std::string(error.what());
    }
  };
  EXPECT_EQ(why("/"), "cannot read /: Is a directory");
  EXPECT_EQ(why("/none"), "cannot read /none: No such file or directory");
  const std::string path = testing::TempDir() + "lockstep-text-" + std::to_string(::getpid());
  std::ofstream(path) << "12345\r\n";
  EXPECT_EQ(why(path), "12345\n");
  std::ofstream(path) << "12345678901";
  EXPECT_EQ(why(path), path + " has more than 10 B, which is the limit");
  std::ofstream(path) << "a\0b"s;
  EXPECT_EQ(why(path), path + ": line 1 has a zero byte: it is no text");
  std::remove(path.c_str());
}

}  // namespace
}  // namespace lockstep::examples
