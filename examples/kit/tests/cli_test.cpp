#include "kit/cli.hpp"

#include <chrono>
#include <fstream>
#include <iterator>
#include <optional>
#include <stdexcept>
#include <string>
#include <system_error>
#include <vector>

#include <unistd.h>

#include <gtest/gtest.h>
#include <lockstep/base/errors.hpp>

namespace lockstep::examples {
namespace {

using namespace std::chrono_literals;
using testing::internal::CaptureStderr;
using testing::internal::CaptureStdout;
using testing::internal::GetCapturedStderr;
using testing::internal::GetCapturedStdout;

struct outcome {
  int code;
  std::string out;
  std::string err;
};

outcome captured(const std::function<int()>& run) {
  CaptureStdout();
  CaptureStderr();
  const int code = run();
  const std::string err = GetCapturedStderr();
  return {code, GetCapturedStdout(), err};
}

/// A program of the shape that the examples have; `did` tells which command ran.
struct town {
  std::string did;
  std::uint16_t port = 7878;
  std::optional<address> leader;
  address addr{"127.0.0.1", 7878};
  std::chrono::milliseconds timeout = 5s;
  std::uint64_t segment_size = 0;
  output_format format = output_format::text;
  bool raw = false;
  std::string key, value;
  program p{"town", "A small town.", {{"start a leader", "town leader --port 7878"}}};

  town() {
    CLI::App& leader_command =
        p.add_command(p.root(), "leader", "Run a leader.", {{"on any port", "town leader --port 0"}}, does("leader"));
    add_port(leader_command, "--port", port, "Port for clients");
    add_size(leader_command, "--segment-size", segment_size, "When a segment is full (default 64MiB)");

    CLI::App& replica =
        p.add_command(p.root(), "replica", "Run a replica.", {{"follow", "town replica"}}, does("replica"));
    add_address(replica, "--leader", leader, "Where the leader is");
    CLI::App& status =
        p.add_command(replica, "status", "Show it.", {{"as JSON", "town replica status -o json"}}, does("status"));
    p.add_command(replica, "rename", "Name it.", {{"name it", "town replica rename one"}}, does("rename"))
        .add_option("NAME", key, "The name");
    add_output(status, format);

    CLI::App& client = p.add_command(p.root(), "client", "Talk to a node.", {{"write", "town client put k v"}});
    add_flag(client, "--raw", raw, "Do not escape");
    add_one_endpoint(client, addr, "The node");
    add_duration(client, "--timeout", timeout, "How long to wait");
    CLI::App& put = p.add_command(client, "put", "Write.", {{"write", "town client put k v"}}, does("put"));
    put.add_option("KEY", key, "The key")->required();
    put.add_option("VALUE", value, "The value")->required();
    p.add_command(client, "get", "Read.", {{"read", "town client get k"}}, does("get"))
        .add_option("KEY", key, "The key")
        ->required();
  }

  program::action does(std::string what) {
    return [this, what] {
      did = what;
      return exit_code::ok;
    };
  }

  outcome run(std::vector<const char*> arguments) {
    arguments.insert(arguments.begin(), "/usr/bin/town");
    return captured([&] { return p.run(static_cast<int>(arguments.size()), arguments.data()); });
  }
};

TEST(program, help_shows_examples_first) {
  const outcome help = town().run({"--help"});
  EXPECT_EQ(help.code, 0);
  EXPECT_EQ(help.err, "");
  EXPECT_TRUE(help.out.starts_with("Examples:\n  # start a leader\n  town leader --port 7878\n\n")) << help.out;
  const auto usage = help.out.find("Usage: town");
  const auto options = help.out.find("--log-level");
  ASSERT_NE(usage, std::string::npos);
  ASSERT_NE(options, std::string::npos);
  EXPECT_LT(help.out.find("Examples:"), usage);
  EXPECT_LT(usage, options);
  EXPECT_NE(help.out.find("Commands:"), std::string::npos);
  EXPECT_NE(help.out.find("\n  3   cannot connect, or there is no leader\n"), std::string::npos);
}

TEST(program, every_command_has_its_own_help_with_examples_first) {
  const outcome leader = town().run({"leader", "--help"});
  EXPECT_TRUE(leader.out.starts_with("Examples:\n  # on any port\n  town leader --port 0\n")) << leader.out;
  EXPECT_NE(leader.out.find("Usage: town leader"), std::string::npos) << leader.out;
  EXPECT_NE(leader.out.find("PORT=7878"), std::string::npos) << "shows the default";

  const outcome status = town().run({"replica", "status", "-h"});
  EXPECT_TRUE(status.out.starts_with("Examples:\n  # as JSON\n")) << status.out;
  EXPECT_NE(status.out.find("Usage: town replica status"), std::string::npos) << status.out;
}

TEST(program, help_of_a_command_lists_the_options_of_those_above) {
  const std::string put = town().run({"client", "put", "--help"}).out;
  const auto client = put.find("\nOptions of town client:\n");
  const auto root = put.find("\nOptions of town:\n");
  ASSERT_NE(client, std::string::npos) << put;
  EXPECT_LT(client, put.find("--addr HOST:PORT=127.0.0.1:7878"));
  EXPECT_LT(put.find("--timeout DURATION=5s"), root);
  EXPECT_LT(root, put.find("--log-level"));
  EXPECT_EQ(town().run({"--help"}).out.find("Options of"), std::string::npos);
}

TEST(add_choice, shows_its_words_and_takes_the_old_spellings_too) {
  enum class sync { always, interval, never };
  sync chosen = sync::interval;
  program p("solo", "One thing.", {{"do it", "solo"}}, [] { return exit_code::ok; });
  add_choice<sync>(p.root(), "--sync", chosen,
                   {{"always", sync::always}, {"interval", sync::interval}, {"never", sync::never}}, "When");
  const auto run = [&p](std::vector<const char*> arguments) {
    arguments.insert(arguments.begin(), "solo");
    return captured([&] { return p.run(static_cast<int>(arguments.size()), arguments.data()); });
  };
  EXPECT_NE(run({"--help"}).out.find("--sync {always,interval,never}=interval"), std::string::npos);
  for (const char* word : {"never", "Never", "2"}) {
    chosen = sync::always;
    EXPECT_EQ(run({"--sync", word}).code, 0);
    EXPECT_EQ(chosen, sync::never);
  }
  const outcome wrong = run({"--sync", "often"});
  EXPECT_EQ(wrong.code, 2);
  EXPECT_NE(wrong.err.find("--sync: 'often': expected one of always,interval,never"), std::string::npos) << wrong.err;
}

TEST(program, prints_its_version) {
  const outcome version = town().run({"--version"});
  EXPECT_EQ(version.code, 0);
  EXPECT_TRUE(version.out.starts_with("town ")) << version.out;
  EXPECT_NE(version.out.find("(lockstep "), std::string::npos) << version.out;
  EXPECT_EQ(version.out.back(), '\n');
}

TEST(program, runs_the_last_command_named) {
  town t;
  EXPECT_EQ(t.run({"replica", "--leader", "[::1]:9"}).code, 0);
  EXPECT_EQ(t.did, "replica");
  EXPECT_EQ(t.leader, address("::1", 9));

  town nested;
  EXPECT_EQ(nested.run({"replica", "status", "-o", "json"}).code, 0);
  EXPECT_EQ(nested.did, "status");
  EXPECT_EQ(nested.format, output_format::json);
}

TEST(program, options_of_a_parent_are_accepted_before_or_after_the_command) {
  for (const std::vector<const char*>& arguments :
       {std::vector<const char*>{"--log-level", "debug", "client", "--addr", "h:1", "put", "k", "v"},
        std::vector<const char*>{"client", "put", "--addr", "h:1", "k", "v", "--log-level=debug"}}) {
    town t;
    EXPECT_EQ(t.run(arguments).code, 0);
    EXPECT_EQ(t.did, "put");
    EXPECT_EQ(t.addr, address("h", 1));
    EXPECT_EQ(t.p.log_level(), spdlog::level::debug);
  }
}

TEST(program, options_of_a_command_are_accepted_before_it) {
  for (const std::vector<const char*>& arguments :
       {std::vector<const char*>{"--endpoints", "h:1", "--raw", "client", "put", "k", "v"},
        std::vector<const char*>{"--raw", "--log-level", "info", "--addr=h:1", "client", "put", "--", "k", "v"}}) {
    town t;
    EXPECT_EQ(t.run(arguments).err, "");
    EXPECT_EQ(t.addr, address("h", 1));
    EXPECT_TRUE(t.raw);
    EXPECT_EQ(t.key + t.value, "kv");
  }
  for (const std::vector<const char*>& arguments : {std::vector<const char*>{"-o", "json", "replica", "status"},
                                                    std::vector<const char*>{"replica", "-ojson", "status"}}) {
    town t;
    EXPECT_EQ(t.run(arguments).err, "");
    EXPECT_EQ(t.format, output_format::json);
  }
}

TEST(program, early_options_keep_their_order_and_may_have_values_that_are_spelt_like_commands) {
  town t;
  std::vector<std::string> tags;
  add_repeated(*t.p.root().get_subcommand("leader"), "--tag", tags, "TEXT", "A tag");
  EXPECT_EQ(t.run({"--tag", "replica", "--tag", "[a,b]", "leader", "--tag", "last"}).err, "");
  EXPECT_EQ(t.did, "leader");
  EXPECT_EQ(tags, (std::vector<std::string>{"replica", "[a,b]", "last"}));
}

TEST(program, an_early_option_hides_no_mistake) {
  const std::vector<std::pair<std::vector<const char*>, std::string>> mistakes{
      {{"--port", "1", "leadr"}, "unknown command 'leadr'"},
      {{"--port", "1"}, "a command is missing"},
      {{"--port"}, "a command is missing"},
      {{"--port", "1", "--prot", "leader"}, "unexpected argument '--prot'"},
      {{"--port", "1", "client", "get", "k"}, "unexpected argument '--port'"},
      {{"--port", "1", "--", "leader"}, "'--port'"},
      {{"--port", "1", "leader", "--port", "2"}, "--port"},
      {{"-o", "json", "replica"}, "unexpected argument '-o'"},
      {{"--endpoints", "a:1,b:2", "client", "get", "k"}, "this command calls one node"}};
  for (const auto& [arguments, expected] : mistakes) {
    const outcome result = town().run(arguments);
    EXPECT_EQ(result.code, 2) << expected;
    EXPECT_NE(result.err.find(expected), std::string::npos) << result.err;
  }
}

TEST(add_endpoints, takes_a_list_under_either_name) {
  for (const char* name : {"--endpoints", "--nodes"}) {
    town t;
    std::vector<address> endpoints;
    add_endpoints(*t.p.root().get_subcommand("leader"), endpoints, "The nodes", "--nodes");
    EXPECT_EQ(t.run({"leader", name, "a:1,b:2"}).err, "");
    EXPECT_EQ(endpoints, (std::vector<address>{address("a", 1), address("b", 2)}));
  }
}

TEST(program, help_of_a_command_states_the_exit_codes_of_its_program) {
  town t;
  t.p.describe_exit_codes({{exit_code::negative, "no such street"}, {exit_code::unreachable, unused_code}});
  t.p.add_command(t.p.root(), "find", "Find a street.", {}, t.does("find"));
  const std::string help = t.run({"find", "--help"}).out;
  EXPECT_NE(help.find("  1   no such street\n  2   wrong arguments\n  4 "), std::string::npos) << help;
}

TEST(program, keys_and_values_may_be_spelt_like_commands_or_be_empty_or_odd) {
  const std::vector<std::pair<const char*, const char*>> pairs{
      {"leader", "status"}, {"get", "put"}, {"with space", ""}, {"", "x"},
      {"[a,b]", "{}"},      {"-5", "a=b"},  {"%%", "\xff\n"}};
  for (const auto& [key, value] : pairs) {
    town t;
    const outcome result = t.run({"client", "put", key, value});
    EXPECT_EQ(result.code, 0) << key << ' ' << value << ": " << result.err;
    EXPECT_EQ(t.did, "put");
    EXPECT_EQ(t.key, key);
    EXPECT_EQ(t.value, value);
  }
  town replica;
  EXPECT_EQ(replica.run({"replica", "rename", "status"}).code, 0);
  EXPECT_EQ(replica.did, "rename");
  EXPECT_EQ(replica.key, "status");
  town dashes;
  EXPECT_EQ(dashes.run({"client", "put", "--", "--key", "-v"}).code, 0);
  EXPECT_EQ(dashes.key, "--key");
  EXPECT_EQ(dashes.value, "-v");
}

TEST(program, reads_typed_options) {
  town t;
  EXPECT_EQ(t.run({"leader", "--port", "0", "--segment-size", "64MiB"}).code, 0);
  EXPECT_EQ(t.port, 0);
  EXPECT_EQ(t.segment_size, 64U << 20U);
  EXPECT_EQ(t.run({"client", "--timeout", "1.5s", "get", "k"}).code, 0);
  EXPECT_EQ(t.timeout, 1500ms);
}

TEST(program, usage_errors_exit_2_and_name_option_text_and_help) {
  const auto error_of = [](std::vector<const char*> arguments) {
    town t;
    const outcome result = t.run(std::move(arguments));
    EXPECT_EQ(result.code, 2) << result.err;
    EXPECT_EQ(result.out, "");
    EXPECT_EQ(t.did, "");
    return result.err;
  };
  EXPECT_EQ(error_of({"leader", "--port", "70000"}),
            "town: error: --port: '70000': expected a port from 0 to 65535\n"
            "Run 'town leader --help' for examples.\n");
  EXPECT_EQ(error_of({"replica", "--leader", "localhost"}),
            "town: error: --leader: 'localhost': the port is missing; expected HOST:PORT, as in localhost:PORT or "
            "[::1]:PORT\n"
            "Run 'town replica --help' for examples.\n");
  EXPECT_EQ(error_of({"client", "--timeout", "10us", "get", "k"}),
            "town: error: --timeout: '10us': too fine, expected a multiple of 1ms\n"
            "Run 'town client get --help' for examples.\n");
  EXPECT_EQ(error_of({"leadr"}),
            "town: error: unknown command 'leadr', expected one of leader, replica, client\nRun 'town --help' for "
            "examples.\n");
  EXPECT_EQ(error_of({"client", "pu", "k", "v"}),
            "town: error: unknown command 'pu', expected one of put, get\nRun 'town client --help' for examples.\n");
  EXPECT_NE(error_of({"client", "PUT", "k", "v"}).find("expected one of put, get; did you mean put?\n"),
            std::string::npos);
  EXPECT_NE(error_of({"client", "set", "k", "v"}).find("did you mean put?\n"), std::string::npos);
  EXPECT_NE(error_of({"client", "--time=1s", "get", "k"}).find("'--time=1s'; did you mean --timeout?"),
            std::string::npos);
  EXPECT_EQ(error_of({"leader", "now"}),
            "town: error: unexpected argument 'now'\nRun 'town leader --help' for examples.\n");
  EXPECT_EQ(error_of({"leader", "--prot", "1"}),
            "town: error: unexpected argument '--prot'\nRun 'town leader --help' for examples.\n");
  EXPECT_EQ(
      error_of({}),
      "town: error: a command is missing, expected one of leader, replica, client\nRun 'town --help' for examples.\n");
  EXPECT_NE(error_of({"client", "put", "k"}).find("VALUE is required"), std::string::npos);
  EXPECT_NE(error_of({"--log-level", "loud", "leader"}).find("--log-level: 'loud': expected one of trace"),
            std::string::npos);
  EXPECT_NE(error_of({"replica", "status", "-o", "xml"}).find("'xml': expected text or json"), std::string::npos);
  EXPECT_NE(error_of({"leader", "--port", "1", "--port", "2"}).find("--port"), std::string::npos);
}

TEST(program, runs_without_a_command_when_it_has_none) {
  bool ran = false;
  program p("solo", "One thing.", {{"do it", "solo"}}, [&] {
    ran = true;
    return exit_code::negative;
  });
  const char* argv[] = {"solo"};
  EXPECT_EQ(p.run(1, argv), 1);
  EXPECT_TRUE(ran);
}

outcome main_that_throws(const std::function<void()>& thrower) {
  const char* argv[] = {"/somewhere/bin/town"};
  return captured([&] {
    return run_main(1, argv, [&]() -> exit_code {
      thrower();
      return exit_code::ok;
    });
  });
}

TEST(run_main, returns_the_code_of_the_body) {
  const char* argv[] = {"town"};
  EXPECT_EQ(run_main(1, argv, [] { return exit_code::negative; }), 1);
}

TEST(run_main, prints_errors_and_maps_them) {
  const outcome exits = main_that_throws([] { throw exit_error(exit_code::corruption, "segment 3 is corrupt"); });
  EXPECT_EQ(exits.code, 7);
  EXPECT_EQ(exits.err, "town: error: segment 3 is corrupt\n");
  EXPECT_EQ(exits.out, "");

  const outcome system = main_that_throws(
      [] { throw std::system_error(std::make_error_code(std::errc::address_in_use), "bind 127.0.0.1:1"); });
  EXPECT_EQ(system.code, 5);
  EXPECT_EQ(system.err, "town: error: bind 127.0.0.1:1: Address already in use\n");

  const outcome unknown = main_that_throws([] { throw std::runtime_error("the roof is on fire"); });
  EXPECT_EQ(unknown.code, 70);
  EXPECT_EQ(unknown.err, "town: error: the roof is on fire\n");

  const outcome usage = main_that_throws([] { throw CLI::ValidationError("--x", "bad"); });
  EXPECT_EQ(usage.code, 2);
}

TEST(run_main, describes_a_wrong_peer_only_once) {
  const outcome refused = main_that_throws(
      [] { throw std::system_error(errc::not_lockstep, "127.0.0.1:80 does not speak the lockstep protocol"); });
  EXPECT_EQ(refused.code, 3);
  EXPECT_EQ(refused.err, "town: error: 127.0.0.1:80 does not speak the lockstep protocol\n");
}

/// In a process of its own, without a standard output: opens a file and prints.
[[noreturn]] void print_without_standard_output(const char* path) {
  ::close(STDOUT_FILENO);
  const char* argv[] = {"town"};
  const int code = run_main(1, argv, [path] {
    std::ofstream data(path);
    data << "data";
    write_out("printed");
    return exit_code::ok;
  });
  std::ifstream written(path);
  const std::string found(std::istreambuf_iterator<char>(written), {});
  ::_exit(found == "data" ? code : 1);
}

TEST(run_main, prints_into_no_other_file_when_standard_output_is_closed) {
  const std::string path = testing::TempDir() + "lockstep-closed-" + std::to_string(::getpid());
  EXPECT_EXIT(print_without_standard_output(path.c_str()), testing::ExitedWithCode(70), "");
  ::unlink(path.c_str());
}

TEST(run_main, prints_nothing_for_an_empty_message) {
  const outcome quiet = main_that_throws([] { throw exit_error(exit_code::negative, ""); });
  EXPECT_EQ(quiet.code, 1);
  EXPECT_EQ(quiet.err, "");
}

TEST(run_main, does_not_hide_what_is_not_an_exception) {
  EXPECT_DEATH(main_that_throws([] { throw 42; }), "");
}

}  // namespace
}  // namespace lockstep::examples
