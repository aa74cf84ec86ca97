// chat_client_tui: talks to the chat from a terminal, or from a script by a pipe.
#include "chat/screen.hpp"
#include "chat/text.hpp"
#include "chat/typed.hpp"

#include "kit/cli.hpp"
#include "kit/encryption.hpp"
#include "kit/run.hpp"
#include "kit/terminal.hpp"

#include <algorithm>

using namespace lockstep;
using namespace lockstep::chat;
using namespace lockstep::examples;

namespace {

struct tui_options {
  std::string host = "127.0.0.1";
  std::uint16_t port = 5001;
  std::vector<address> others;
  client_options client;
};

awaitable<void> run(conversation& of, exit_code& code) { code = co_await of.run(); }

awaitable<void> leave(conversation& of) {
  of.leave();
  co_return;
}

awaitable<void> talk(real::env& env, stop_signal& signal, client_options options, exit_code& code) {
  const std::unique_ptr<terminal> on = terminal::open();
  std::unique_ptr<conversation> here;
  if (on) {
    spdlog::set_level(std::max(spdlog::get_level(), spdlog::level::warn));  // the screen shows the rest
    here = std::make_unique<screen_conversation>(env, std::move(options), *on);
  } else {
    here = std::make_unique<line_conversation>(env, std::move(options));
  }
  std::function<awaitable<void>()> stop = [&] { return leave(*here); };
  co_await signal.run_until(run(*here, code), stop);
}

}  // namespace

int main(int argc, char** argv) {
  tui_options options;
  program p("chat_client_tui", "Sends and receives chat messages.",
            {{"at a terminal", "chat_client_tui --endpoints 127.0.0.1:5001 --client-id 101"},
             {"from a script", "echo 'Backup is done' | chat_client_tui --endpoints 127.0.0.1:5002"}},
            [&] {
              use_utf8();
              if (options.client.nodes.empty()) options.client.nodes = {address(options.host, options.port)};
              options.client.nodes.insert(options.client.nodes.end(), options.others.begin(), options.others.end());
              exit_code code = exit_code::ok;
              run_to_end([&](real::env& env, stop_signal& signal) { return talk(env, signal, options.client, code); });
              return code;
            });
  p.describe_exit_codes(
      {{exit_code::unreachable, "cannot connect, a message was not delivered, or an input line was invalid"},
       {exit_code::outcome_unknown, "timed out: a message may or may not have been delivered"},
       {exit_code::negative, unused_code},
       {exit_code::address_in_use, unused_code},
       {exit_code::data_dir_locked, unused_code},
       {exit_code::corruption, unused_code}});
  examples::add_tls_flags(p);
  CLI::Option* const endpoints =
      add_endpoints(p.root(), options.client.nodes, "Nodes to try; once connected, the client learns the others");
  examples::add_option(p.root(), "--host", options.host, "The first node to try")
      ->capture_default_str()
      ->excludes(endpoints);
  add_port(p.root(), "--port", options.port, "Its port")->excludes(endpoints);
  add_parsed(p.root(), "--nodes", options.others, parse_addresses, "HOST:PORT[,...]", "More nodes to try after those");
  add_parsed(p.root(), "--client-id", options.client.id, parse_count, "NUMBER", "The name that others see")
      ->default_str(std::to_string(options.client.id));
  add_parsed(p.root(), "--history", options.client.history, parse_count, "NUMBER",
             "How many earlier messages to show first")
      ->default_str("0");
  add_duration(p.root(), "--timeout,--patience", options.client.patience,
               "How long to wait for a node to accept a message");
  return p.run(argc, argv);
}
