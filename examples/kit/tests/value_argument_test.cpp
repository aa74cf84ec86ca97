#include "kit/value_argument.hpp"

#include <cstdio>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <stdexcept>
#include <string>
#include <vector>

#include <fcntl.h>
#include <pty.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gtest/gtest.h>

namespace lockstep::examples {
namespace {

using namespace std::string_literals;
using testing::internal::CaptureStderr;
using testing::internal::CaptureStdout;
using testing::internal::GetCapturedStderr;
using testing::internal::GetCapturedStdout;

const std::string every_byte = [] {
  std::string all;
  for (int byte = 0; byte != 256; ++byte) all += static_cast<char>(byte);
  return all + all;
}();

class value_files : public testing::Test {
 protected:
  value_files() {
    char name[] = "/tmp/lockstep-values-XXXXXX";
    directory_ = ::mkdtemp(name);
  }
  ~value_files() override { std::filesystem::remove_all(directory_); }

  [[nodiscard]] std::string path(const std::string& name) const { return directory_ + "/" + name; }

  std::string make(const std::string& name, const std::string& bytes) const {
    std::ofstream(path(name), std::ios::binary) << bytes;
    return path(name);
  }

  static std::string read(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(file), {}};
  }

  std::string directory_;
};

/// `file` is this process's standard input while it exists.
class standard_input {
 public:
  explicit standard_input(const std::string& file) : saved_(::dup(STDIN_FILENO)) {
    const int opened = ::open(file.c_str(), O_RDONLY);
    ::dup2(opened, STDIN_FILENO);
    ::close(opened);
  }
  standard_input(const standard_input&) = delete;
  ~standard_input() {
    ::dup2(saved_, STDIN_FILENO);
    ::close(saved_);
  }

 private:
  int saved_;
};

struct store {
  std::string did, key, value, old;
  std::uint64_t limit = 0;
  std::vector<std::string> many;
  std::string out, err;
  program p{"store", "A store.", {{"write", "store put k v"}}};

  store() {
    CLI::App& put = add("put");
    put.add_option("key", key)->required();
    add_value(p, put, "value", value, {.most = 1000});
    CLI::App& cas = add("cas");
    cas.add_option("key", key)->required();
    add_value(p, cas, "old", old, {.most = 1000, .description = "", .file_option = "--old-file"});
    add_value(p, cas, "new", value, {.most = 1000});
    CLI::App& scan = add("scan");
    scan.add_option("prefix", key);
    scan.add_option("--limit", limit);
    add("sum").add_option("many", many);
  }

  CLI::App& add(const std::string& name) {
    return p.add_command(p.root(), name, "Do it.", {{"do it", "store " + name}}, [this, name] {
      did = name;
      return exit_code::ok;
    });
  }

  int run(std::vector<std::string> arguments) {
    did = key = value = old = "";
    arguments.insert(arguments.begin(), "store");
    std::vector<const char*> pointers;
    for (const std::string& each : arguments) pointers.push_back(each.c_str());
    CaptureStdout();
    CaptureStderr();
    const int code = p.run(static_cast<int>(pointers.size()), pointers.data());
    err = GetCapturedStderr();
    out = GetCapturedStdout();
    return code;
  }
};

TEST_F(value_files, a_value_is_typed_or_comes_from_a_file_or_from_standard_input) {
  store s;
  EXPECT_EQ(s.run({"put", "k", "typed"}), 0);
  EXPECT_EQ(s.value, "typed");
  const std::string file = make("bytes", every_byte);
  EXPECT_EQ(s.run({"put", "k", "--file", file}), 0) << s.err;
  EXPECT_EQ(s.value, every_byte);
  for (const std::vector<std::string>& from :
       {std::vector<std::string>{"put", "k", "-"}, {"put", "k", "--file", "-"}, {"put", "--file=-", "k"}}) {
    const standard_input input(file);
    EXPECT_EQ(s.run(from), 0) << s.err;
    EXPECT_EQ(s.value, every_byte);
    EXPECT_EQ(s.did, "put");
  }
}

TEST_F(value_files, a_value_is_required_once) {
  store s;
  EXPECT_EQ(s.run({"put", "k"}), 2);
  EXPECT_EQ(s.err, "store: error: value is required, or --file\nRun 'store put --help' for examples.\n");
  EXPECT_EQ(s.run({"put", "k", "v", "--file", make("f", "")}), 2);
  EXPECT_NE(s.err.find("value is given twice"), std::string::npos) << s.err;
  const standard_input input(make("f", "x"));
  EXPECT_EQ(s.run({"cas", "k", "-", "-"}), 2);
  EXPECT_NE(s.err.find("new cannot read standard input: old does already"), std::string::npos) << s.err;
  EXPECT_EQ(s.did, "");
}

TEST_F(value_files, a_limit_is_named_when_it_is_exceeded) {
  store s;
  EXPECT_EQ(s.run({"put", "k", "--file", make("full", std::string(1000, 'x'))}), 0) << s.err;
  EXPECT_EQ(s.value.size(), 1000U);
  EXPECT_EQ(s.run({"put", "k", "--file", make("long", std::string(1001, 'x'))}), 2);
  EXPECT_NE(s.err.find("--file: " + path("long") + " has more than 1000 B"), std::string::npos) << s.err;
  EXPECT_EQ(s.run({"put", "k", std::string(1001, 'x')}), 2);
  EXPECT_NE(s.err.find("value has more than 1000 B"), std::string::npos) << s.err;
  EXPECT_EQ(s.did, "");
}

TEST_F(value_files, a_file_that_cannot_be_read_is_named_with_its_reason) {
  store s;
  EXPECT_EQ(s.run({"put", "k", "--file", path("none")}), 2);
  EXPECT_NE(s.err.find("--file: cannot read " + path("none") + ": No such file"), std::string::npos) << s.err;
  EXPECT_EQ(s.run({"put", "k", "--file", directory_}), 2);
  EXPECT_NE(s.err.find("Is a directory"), std::string::npos) << s.err;
}

TEST(arguments, are_stored_as_typed) {
  store s;
  for (const char* odd :
       {"++", "[7]", "[a,b]", "[]", "[1,[2]]", "]", "[x] ", "a,b", "-5", "%%", "{}", "", "put", "@f"}) {
    EXPECT_EQ(s.run({"put", "k", odd}), 0) << odd << s.err;
    EXPECT_EQ(s.value, odd);
    EXPECT_EQ(s.run({"cas", odd, odd, odd}), 0) << odd << s.err;
    EXPECT_EQ(s.key + s.old + s.value, std::string(odd) + odd + odd);
    EXPECT_EQ(s.run({"sum", "a", odd}), 0) << odd << s.err;
    EXPECT_EQ(s.many, (std::vector<std::string>{"a", odd}));
  }
  EXPECT_EQ(s.run({"scan", "++", "--limit", "3"}), 0) << s.err;
  EXPECT_EQ(s.key, "++");
  EXPECT_EQ(s.limit, 3U);
  for (const char* odd : {"-x", "-.5", "--fast", "-h", "--help", "--version", "++", "[1]", "--"}) {
    EXPECT_EQ(s.run({"put", "k", "--", odd}), 0) << odd << s.err;
    EXPECT_EQ(s.value, odd);
  }
}

TEST(arguments, that_look_like_options_are_never_dropped_in_silence) {
  store s;
  for (const char* value : {"-x", "-.5", "--fast", "-h", "--help", "--version", "--log-level=info"}) {
    EXPECT_EQ(s.run({"put", "k", value}), 2) << value << s.out;
    EXPECT_NE(s.err.find("write -- before arguments that begin with a dash"), std::string::npos) << value << s.err;
    EXPECT_EQ(s.out + s.did, "");
  }
  EXPECT_EQ(s.run({"cas", "k", "old", "-h"}), 2) << s.out;
}

TEST(arguments, help_is_given_where_no_value_is_missing) {
  store s;
  for (const std::vector<std::string>& asking : std::vector<std::vector<std::string>>{
           {"put", "--help"}, {"put", "-h"}, {"put", "k", "v", "--help"}, {"scan", "a", "-h"}, {"--help"}}) {
    EXPECT_EQ(s.run(asking), 0) << s.err;
    EXPECT_TRUE(s.out.starts_with("Examples:")) << s.out;
  }
  EXPECT_EQ(s.run({"put", "k", "--file", "f", "--help"}), 0) << s.err;
}

TEST(arguments, numbers_are_decimal_and_not_negative_where_none_can_be) {
  store s;
  EXPECT_EQ(s.run({"scan", "--limit", "010"}), 0) << s.err;
  EXPECT_EQ(s.limit, 10U);
  EXPECT_EQ(s.run({"scan", "--limit", "0x10"}), 0) << s.err;
  EXPECT_EQ(s.limit, 16U);
  EXPECT_EQ(s.run({"scan", "--limit", "000"}), 0) << s.err;
  EXPECT_EQ(s.limit, 0U);
  for (const char* wrong : {"-1", "-0", "ten", "1e3", "1 000", "-"}) {
    EXPECT_EQ(s.run({"scan", "--limit", wrong}), 2) << wrong;
    EXPECT_NE(s.err.find("--limit: '"s + wrong + "': expected a number without a sign"), std::string::npos) << s.err;
  }
}

std::string printed(std::string_view value, const std::string& file, bool raw) {
  CaptureStdout();
  write_value(value, file, raw);
  flush_out();
  return GetCapturedStdout();
}

TEST(write_value, gives_a_pipe_the_bytes) {
  EXPECT_EQ(printed(every_byte, "", false), every_byte + "\n");
  EXPECT_EQ(printed(every_byte, "", true), every_byte);
  EXPECT_EQ(printed(every_byte, "-", false), every_byte);
}

TEST(write_value, escapes_for_a_terminal_only) {
  int master = 0;
  int terminal = 0;
  ASSERT_EQ(::openpty(&master, &terminal, nullptr, nullptr, nullptr), 0);
  const int saved = ::dup(STDOUT_FILENO);
  std::fflush(stdout);
  ::dup2(terminal, STDOUT_FILENO);
  write_value("a\x1b[31m", "");
  flush_out();
  ::dup2(saved, STDOUT_FILENO);
  ::close(saved);
  char shown[100];
  const ssize_t count = ::read(master, shown, sizeof shown);
  ASSERT_GT(count, 0);
  EXPECT_EQ(std::string(shown, static_cast<std::size_t>(count)), "a\\x1b[31m\r\n");
  ::close(terminal);
  ::close(master);
}

TEST_F(value_files, a_file_gets_the_exact_bytes_and_keeps_its_mode_and_its_links) {
  write_value(every_byte, path("new"));
  EXPECT_EQ(read(path("new")), every_byte);
  const std::string old = make("old", "old");
  ::chmod(old.c_str(), 0640);
  std::filesystem::create_symlink("old", path("link"));
  write_value("new", path("link"));
  EXPECT_EQ(read(old), "new");
  EXPECT_TRUE(std::filesystem::is_symlink(path("link")));
  struct stat now {};
  ::stat(old.c_str(), &now);
  EXPECT_EQ(now.st_mode & 0777U, 0640U);
  EXPECT_EQ(std::distance(std::filesystem::directory_iterator(directory_), {}), 3) << "no temporary file stays";
}

TEST_F(value_files, a_file_that_cannot_be_written_is_named) {
  for (const std::string& where : {path("none/x"), directory_}) {
    try {
      write_value("x", where);
      FAIL();
    } catch (const std::system_error& error) {
      EXPECT_TRUE(std::string(error.what()).starts_with("cannot write to " + where + ": ")) << error.what();
    }
  }
  write_value("x", "/dev/null");  // a device is not replaced
  EXPECT_TRUE(std::filesystem::is_character_file("/dev/null"));
}

}  // namespace
}  // namespace lockstep::examples
