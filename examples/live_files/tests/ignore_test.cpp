#include "live_files/ignore.hpp"

#include <gtest/gtest.h>

namespace lockstep::live_files {
namespace {

TEST(live_ignore, patterns_match_as_in_gitignore) {
  ignore_rules rules;
  rules.add_lines("# objects\r\n*.o  \r\n!keep.o\n\nbuild/\n/top\ndoc/**/draft?\ncache/**\n\\#*\n");
  for (const char* const path :
       {"a.o", "d/.o", "d/build/x", "build/keep.o", "top", "doc/draft1", "doc/a/b/draft2", "cache/x", "#x#"}) {
    EXPECT_TRUE(rules.matches(path, false)) << path;
  }
  for (const char* const path : {"a.od", "d/keep.o", "build", "d/top", "d/doc/draft1", "cache", ""}) {
    EXPECT_FALSE(rules.matches(path, false)) << path;
  }
  EXPECT_TRUE(rules.matches("build", true));
}

TEST(live_ignore, a_pattern_without_a_name_is_refused) {
  for (const char* const bad : {"", "!", "/", "./"})
    EXPECT_THROW(ignore_rules().add(bad), std::invalid_argument) << bad;
}

}  // namespace
}  // namespace lockstep::live_files
