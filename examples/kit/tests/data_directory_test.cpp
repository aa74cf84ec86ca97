#include "kit/data_directory.hpp"

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <stdexcept>

#include <unistd.h>

#include <gtest/gtest.h>

#include "kit/exit_codes.hpp"

namespace lockstep::examples {
namespace {

namespace fs = std::filesystem;

/// An empty folder, which is the current one too.
class in_a_folder : public testing::Test {
 protected:
  in_a_folder() : before_(fs::current_path()) {
    char name[] = "/tmp/lockstep-data-XXXXXX";
    folder_ = ::mkdtemp(name);
    fs::current_path(folder_);
  }
  ~in_a_folder() override {
    fs::current_path(before_);
    fs::remove_all(folder_);
  }

  static std::string refusal(const std::function<void()>& of) {
    try {
      of();
    } catch (const exit_error& error) {
      EXPECT_EQ(error.code(), exit_code::usage);
      return error.what();
    }
    return "accepted";
  }

  fs::path before_;
  std::string folder_;
};

TEST_F(in_a_folder, a_path_may_begin_with_the_home_directory) {
  ::setenv("HOME", "/home/ann", 1);
  EXPECT_EQ(parse_path("~/chatlogs"), "/home/ann/chatlogs");
  EXPECT_EQ(parse_path("$HOME/chatlogs"), "/home/ann/chatlogs");
  EXPECT_EQ(parse_path("${HOME}/chatlogs"), "/home/ann/chatlogs");
  EXPECT_EQ(parse_path("~"), "/home/ann");
  ::setenv("CITY_1", "nairobi", 1);
  EXPECT_EQ(parse_path("/srv/$CITY_1/${CITY_1}s"), "/srv/nairobi/nairobis");
  for (const char* plain : {"data", "./~/x", "/a b/~", "../x~"}) EXPECT_EQ(parse_path(plain), plain);
  ::unsetenv("CITY_2");
  for (const char* unclear : {"~bob/x", "$CITY_2/x", "$HOMES/x", "a/$", "${HOME/x", "a$/b", ""}) {
    EXPECT_THROW((void)parse_path(unclear), std::invalid_argument) << unclear;
  }
}

TEST_F(in_a_folder, a_path_that_exists_as_written_means_itself) {
  fs::create_directories("~/chatlogs");
  EXPECT_EQ(parse_path("~/chatlogs"), "~/chatlogs") << "an earlier version made it, and it has data";
}

TEST_F(in_a_folder, is_new_until_it_holds_more_than_locks) {
  data_directory opened = open_data_directory("a/b/c");
  EXPECT_EQ(opened.path, fs::canonical("a/b/c"));
  EXPECT_TRUE(opened.is_new);
  std::ofstream("a/b/c/LOCK") << "1";
  EXPECT_TRUE(open_data_directory("a/b/../b/c/").is_new);
  std::ofstream("a/b/c/hard_state") << "1";
  opened = open_data_directory("./a/b/c/");
  EXPECT_FALSE(opened.is_new);
  EXPECT_EQ(opened.path, fs::canonical("a/b/c"));
}

TEST_F(in_a_folder, names_the_obstacle) {
  std::ofstream("file") << "x";
  EXPECT_EQ(refusal([] { (void)open_data_directory("file"); }),
            "data directory " + folder_ + "/file: " + folder_ + "/file is not a directory");
  EXPECT_EQ(refusal([] { (void)open_data_directory("file/sub/x"); }),
            "data directory " + folder_ + "/file/sub/x: " + folder_ + "/file is not a directory");
}

TEST_F(in_a_folder, tells_missing_from_forbidden) {
  std::ofstream("file") << "x";
  EXPECT_EQ(refusal([] { check_readable_directory("none"); }), "there is no directory none");
  EXPECT_EQ(refusal([] { check_readable_directory("file"); }), "file is not a directory");
  fs::create_directories("closed/inside");
  fs::permissions("closed", fs::perms::none);
  fs::permissions(".", fs::perms::owner_all | fs::perms::group_exec | fs::perms::others_exec);
  const auto look = [] {
    if (::geteuid() == 0 && ::setuid(65534) != 0) ::_exit(2);  // root may read it
    const std::string looked = refusal([] { check_readable_directory("closed/inside"); });
    const std::string made = refusal([] { (void)open_data_directory("closed/new"); });
    const bool is_right = looked == "cannot read the directory closed/inside: permission denied" &&
                          made.ends_with("/closed: permission denied");
    if (!is_right) std::fprintf(stderr, "%s\n%s\n", looked.c_str(), made.c_str());
    ::_exit(is_right ? 0 : 1);
  };
  EXPECT_EXIT(look(), testing::ExitedWithCode(0), "");
  fs::permissions("closed", fs::perms::owner_all);
}

}  // namespace
}  // namespace lockstep::examples
