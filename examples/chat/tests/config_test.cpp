#include "chat/config.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <stdexcept>
#include <string>

namespace lockstep::chat {
namespace {

using testing::StartsWith;

const std::string whole = R"(node_id: 2
host: 0.0.0.0
port: 5002
seed_nodes:
  1: chat_node1:5001
  2: chat_node2:5002
heartbeat_interval_ms: 400
leader_timeout_ms: 1000
log_dir: /data/logs
log_level: DEBUG
)";

std::string why_refused(const std::string& yaml) {
  try {
    (void)parse_config(yaml, "a.yml");
  } catch (const std::invalid_argument& error) {
    return error.what();
  }
  return "it was taken";
}

std::string with(std::string of, const std::string& what, const std::string& instead) {
  return of.replace(of.find(what), what.size(), instead);
}

TEST(chat_config, every_key_is_read) {
  const config read = parse_config(whole, "a.yml");
  EXPECT_EQ(read.id, 2u);
  EXPECT_EQ(read.host, "0.0.0.0");
  EXPECT_EQ(read.port, 5002);
  EXPECT_EQ(read.seed_nodes, (std::map<node_id, address>{{1, {"chat_node1", 5001}}, {2, {"chat_node2", 5002}}}));
  EXPECT_EQ(read.heartbeat_interval, std::chrono::milliseconds(400));
  EXPECT_EQ(read.leader_timeout, std::chrono::milliseconds(1000));
  EXPECT_EQ(read.log_dir, "/data/logs");
  EXPECT_EQ(read.log_level, spdlog::level::debug);
}

TEST(chat_config, times_directory_and_level_may_be_left_out) {
  const config read = parse_config(whole.substr(0, whole.find("heartbeat")), "a.yml");
  EXPECT_EQ(read.heartbeat_interval, std::chrono::milliseconds(800));
  EXPECT_EQ(read.leader_timeout, std::chrono::milliseconds(2500));
  EXPECT_EQ(read.log_dir, "./data/logs");
  EXPECT_EQ(read.log_level, spdlog::level::info);
}

TEST(chat_config, an_error_names_its_line) {
  EXPECT_THAT(why_refused(with(whole, "port:", "prot:")),
              StartsWith("a.yml:3: unknown key 'prot'; there are node_id, "));
  EXPECT_EQ(why_refused(with(whole, "port: 5002\n", "")), "a.yml:1: the key 'port' is missing");
  EXPECT_EQ(why_refused(with(whole, "5002\n", "70000\n")), "a.yml:3: '70000': expected a number from 1 to 65535");
  EXPECT_EQ(why_refused(with(whole, "chat_node2:5002", "chat_node2")), "a.yml:6: 'chat_node2': expected host:port");
  EXPECT_EQ(why_refused(with(whole, "chat_node2:5002", "chat_node1:5001")),
            "a.yml:6: chat_node1:5001 is node 1's already");
  EXPECT_THAT(why_refused(with(whole, "DEBUG", "loud")), StartsWith("a.yml:10: 'loud': expected one of "));
  EXPECT_EQ(why_refused(whole + "port: 1\n"), "a.yml:11: 'port' is given twice");
  EXPECT_THAT(why_refused(with(whole, "host: 0.0.0.0", "host: [")), StartsWith("a.yml:"));
  EXPECT_THAT(why_refused("hello"), StartsWith("a.yml:1: expected"));
  EXPECT_THAT(why_refused(""), StartsWith("a.yml:1: expected"));
}

TEST(chat_config, numbers_are_decimal_also_with_zeros_before_them) {
  EXPECT_EQ(parse_config(with(whole, "port: 5002", "port: 05002"), "").port, 5002);
  EXPECT_EQ(parse_config(with(whole, "port: 5002", "port: \"05008\""), "").port, 5008);
  EXPECT_EQ(parse_config(with(whole, "port: 5002", "port: +5002"), "").port, 5002);
  EXPECT_EQ(parse_config(with(whole, "1000", "02500"), "").leader_timeout, std::chrono::milliseconds(2500));
  EXPECT_EQ(parse_config(with(whole, "  1: chat_node1", "  01: chat_node1"), "").seed_nodes.count(1), 1u);
  EXPECT_THAT(why_refused(with(whole, "port: 5002", "port: 5002.0")),
              StartsWith("a.yml:3: '5002.0': expected a number"));
  EXPECT_THAT(why_refused(with(whole, "port: 5002", "port: 5002# mine")),
              testing::EndsWith("a comment needs a space before its #"));
}

TEST(chat_config, a_directory_is_named_as_in_a_shell) {
  const char* const home = std::getenv("HOME");
  if (!home) GTEST_SKIP() << "there is no $HOME";
  const auto directory = [](const std::string& written) {
    return parse_config(with(whole, "log_dir: /data/logs", "log_dir: " + written), "a.yml").log_dir;
  };
  EXPECT_EQ(directory("~/chatlogs"), std::string(home) + "/chatlogs");
  EXPECT_EQ(directory("$HOME/chatlogs"), std::string(home) + "/chatlogs");
  EXPECT_EQ(directory("${HOME}/chatlogs"), std::string(home) + "/chatlogs");
  EXPECT_EQ(directory("./a~b"), "./a~b");
  EXPECT_THAT(why_refused(with(whole, "/data/logs", "~bob/logs")), StartsWith("a.yml:9: '~bob/logs': only ~/"));
  EXPECT_THAT(why_refused(with(whole, "/data/logs", "$CHAT_TEST_UNSET/a")),
              testing::EndsWith("$CHAT_TEST_UNSET is not set"));
}

TEST(chat_config, slips_of_an_editor_are_named_and_not_only_what_the_parser_makes_of_them) {
  EXPECT_THAT(why_refused(with(whole, "port: 5002", "\tport: 5002")), StartsWith("a.yml:3: a tab indents the line"));
  EXPECT_EQ(why_refused(with(whole, "port: 5002", "port:5002")), "a.yml:3: a space is missing after 'port:'");
  EXPECT_THAT(why_refused(with(whole, "port: 5002", "port:\u00a05002")), StartsWith("a.yml:3: "));
  EXPECT_THAT(why_refused("```yaml\n" + whole + "```\n"), StartsWith("a.yml:1: this is a mark of Markdown"));
  EXPECT_THAT(why_refused(whole + "---\n" + whole), StartsWith("a.yml: has 2 documents"));
  std::string mac = whole;
  std::replace(mac.begin(), mac.end(), '\n', '\r');
  EXPECT_EQ(parse_config(mac, "a.yml").port, 5002);
  EXPECT_EQ(parse_config(with(whole, "DEBUG", "CRITICAL"), "a.yml").log_level, spdlog::level::critical);
  EXPECT_THROW((void)load_config("/"), std::invalid_argument);
}

TEST(chat_config, a_node_must_be_among_the_seeds_and_patient) {
  EXPECT_EQ(why_refused(with(whole, "node_id: 2", "node_id: 3")),
            "a.yml:1: seed_nodes must name all nodes, and node 3 is missing");
  EXPECT_EQ(why_refused(with(whole, "1000", "700")),
            "a.yml:1: leader_timeout_ms must be at least twice heartbeat_interval_ms");
}

TEST(chat_config, a_file_that_is_not_there_is_named) {
  try {
    (void)load_config("/nowhere/a.yml");
    FAIL() << "it was read";
  } catch (const std::invalid_argument& error) {
    EXPECT_STREQ(error.what(), "cannot read /nowhere/a.yml: No such file or directory");
  }
}

}  // namespace
}  // namespace lockstep::chat
