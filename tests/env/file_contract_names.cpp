// Directories, renames and locks, in real::env and in faulty_env.
#include "lockstep/env/env.hpp"

#include "file_contract_fixture.hpp"

namespace lockstep::file_contract_tests {
namespace {

// --- names

TYPED_TEST(file_contract, list_gives_names_and_no_paths) {
  this->put("a", "");
  this->put("b", "");
  this->make_directory("d");
  this->put("d/inner", "");
  EXPECT_EQ(this->list(), (std::vector<std::string>{"a", "b", "d"}));
  EXPECT_EQ(this->list("d"), std::vector<std::string>{"inner"});
}

TYPED_TEST(file_contract, only_a_directory_that_exists_is_listed) {
  error_code ec;
  EXPECT_TRUE(this->env.list(this->at("missing"), ec).empty());
  EXPECT_EQ(ec, std::errc::no_such_file_or_directory);
  this->put("f", "");
  EXPECT_TRUE(this->env.list(this->at("f"), ec).empty());
  EXPECT_EQ(ec, std::errc::not_a_directory);
}

TYPED_TEST(file_contract, rename_moves_the_content) {
  this->put("old", "content");
  error_code ec = make_error_code(errc::corrupt);
  this->env.rename(this->at("old"), this->at("new"), ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->list(), std::vector<std::string>{"new"});
  EXPECT_EQ(this->content("new"), "content");
}

TYPED_TEST(file_contract, rename_replaces_a_file_that_is_there) {
  this->put("old", "old content");
  this->put("new", "new content");
  error_code ec = make_error_code(errc::corrupt);
  this->env.rename(this->at("new"), this->at("old"), ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->list(), std::vector<std::string>{"old"});
  EXPECT_EQ(this->content("old"), "new content");
}

TYPED_TEST(file_contract, rename_to_its_own_name_changes_nothing) {
  this->put("f", "content");
  error_code ec = make_error_code(errc::corrupt);
  this->env.rename(this->at("f"), this->at("f"), ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->content("f"), "content");
}

TYPED_TEST(file_contract, rename_moves_between_directories_and_moves_directories) {
  this->make_directory("d");
  this->make_directory("e");
  this->put("d/f", "content");
  error_code ec;
  this->env.rename(this->at("d/f"), this->at("e/g"), ec);
  EXPECT_FALSE(ec);
  EXPECT_TRUE(this->list("d").empty());
  this->env.rename(this->at("e"), this->at("d"), ec);  // d is empty, and may be replaced
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->content("d/g"), "content");
}

TYPED_TEST(file_contract, rename_that_cannot_be_is_an_error_and_changes_nothing) {
  this->put("f", "content");
  this->make_directory("d");
  this->put("d/inner", "");
  this->make_directory("e");
  const auto rename_error = [this](const std::string& from, const std::string& to) {
    error_code ec;
    this->env.rename(this->at(from), this->at(to), ec);
    return ec;
  };
  EXPECT_EQ(rename_error("missing", "x"), std::errc::no_such_file_or_directory);
  EXPECT_EQ(rename_error("f", "missing/x"), std::errc::no_such_file_or_directory);
  EXPECT_EQ(rename_error("f", "d"), std::errc::is_a_directory);
  EXPECT_EQ(rename_error("d", "f"), std::errc::not_a_directory);
  EXPECT_EQ(rename_error("e", "d"), std::errc::directory_not_empty);
  EXPECT_EQ(this->list(), (std::vector<std::string>{"d", "e", "f"}));
  EXPECT_EQ(this->content("f"), "content");
}

TYPED_TEST(file_contract, a_replaced_file_stays_readable_through_open_handles) {
  this->put("old", "old content");
  this->put("new", "new content");
  const auto open_old = this->open("old", open_mode::read);
  error_code ec;
  this->env.rename(this->at("new"), this->at("old"), ec);
  EXPECT_EQ(this->all(open_old), "old content");
}

TYPED_TEST(file_contract, remove_takes_the_name_and_not_the_open_file) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, "content"));
  error_code ec = make_error_code(errc::corrupt);
  this->env.remove(this->at("f"), ec);
  EXPECT_FALSE(ec);
  EXPECT_TRUE(this->list().empty());
  EXPECT_FALSE(this->write(f, 7, "!"));
  EXPECT_EQ(this->all(f), "content!");
  this->put("f", "another");
  EXPECT_EQ(this->all(f), "content!");
}

TYPED_TEST(file_contract, remove_takes_empty_directories_only) {
  this->make_directory("d");
  this->put("d/f", "");
  error_code ec;
  this->env.remove(this->at("d"), ec);
  EXPECT_EQ(ec, std::errc::directory_not_empty);
  this->env.remove(this->at("d/f"), ec);
  EXPECT_FALSE(ec);
  this->env.remove(this->at("d"), ec);
  EXPECT_FALSE(ec);
  EXPECT_TRUE(this->list().empty());
  this->env.remove(this->at("d"), ec);
  EXPECT_EQ(ec, std::errc::no_such_file_or_directory);
}

TYPED_TEST(file_contract, a_directory_that_exists_is_created_without_an_error) {
  this->make_directory("d");
  this->put("d/f", "content");
  this->make_directory("d");
  EXPECT_EQ(this->content("d/f"), "content");
}

TYPED_TEST(file_contract, a_directory_is_not_created_over_a_file_or_without_its_parent) {
  this->put("f", "content");
  error_code ec;
  this->env.create_directory(this->at("f"), ec);
  EXPECT_TRUE(ec);
  EXPECT_EQ(this->content("f"), "content");
  this->env.create_directory(this->at("missing/d"), ec);
  EXPECT_EQ(ec, std::errc::no_such_file_or_directory);
}

// --- lock

TYPED_TEST(file_contract, a_lock_is_held_until_its_end) {
  error_code ec = make_error_code(errc::corrupt);
  {
    const auto first = this->env.lock(this->at("lock"), ec);
    EXPECT_FALSE(ec);
    EXPECT_TRUE(first.held());
    const auto second = this->env.lock(this->at("lock"), ec);
    EXPECT_EQ(ec, errc::log_locked);
    EXPECT_FALSE(second.held());
    EXPECT_NE(first.holder_pid(), 0);
    EXPECT_EQ(second.holder_pid(), first.holder_pid());
  }
  const auto third = this->env.lock(this->at("lock"), ec);
  EXPECT_FALSE(ec);
  EXPECT_TRUE(third.held());
}

TYPED_TEST(file_contract, the_lock_file_holds_the_pid) {
  error_code ec;
  const auto lock = this->env.lock(this->at("lock"), ec);
  EXPECT_EQ(this->content("lock"), std::to_string(lock.holder_pid()) + "\n");
}

TYPED_TEST(file_contract, a_longer_old_pid_is_replaced_entirely) {
  this->put("lock", "99999999999999999\n");
  error_code ec;
  const auto lock = this->env.lock(this->at("lock"), ec);
  EXPECT_EQ(this->content("lock"), std::to_string(lock.holder_pid()) + "\n");
}

TYPED_TEST(file_contract, a_moved_lock_is_held_by_its_new_owner) {
  error_code ec;
  auto first = this->env.lock(this->at("a"), ec);
  auto second = std::move(first);
  EXPECT_FALSE(first.held());  // NOLINT(bugprone-use-after-move)
  EXPECT_TRUE(second.held());
  (void)this->env.lock(this->at("a"), ec);
  EXPECT_EQ(ec, errc::log_locked);
  second = this->env.lock(this->at("b"), ec);
  EXPECT_FALSE(ec);
  const auto again = this->env.lock(this->at("a"), ec);
  EXPECT_FALSE(ec);
}

TYPED_TEST(file_contract, a_lock_without_its_directory_is_an_error) {
  error_code ec;
  const auto lock = this->env.lock(this->at("missing/lock"), ec);
  EXPECT_EQ(ec, std::errc::no_such_file_or_directory);
  EXPECT_FALSE(lock.held());
  EXPECT_EQ(lock.holder_pid(), 0);
}

TYPED_TEST(file_contract, different_files_are_locked_independently) {
  error_code ec;
  const auto a = this->env.lock(this->at("a"), ec);
  EXPECT_FALSE(ec);
  const auto b = this->env.lock(this->at("b"), ec);
  EXPECT_FALSE(ec);
}

}  // namespace
}  // namespace lockstep::file_contract_tests
