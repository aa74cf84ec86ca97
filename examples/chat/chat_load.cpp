// chat_load: measures the chat's throughput and latency, and checks that all nodes have the same order.
#include "chat/load.hpp"
#include "chat/typed.hpp"

#include "kit/cli.hpp"
#include "kit/encryption.hpp"
#include "kit/output.hpp"
#include "kit/run.hpp"

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdlib>
#include <random>

using namespace lockstep;
using namespace lockstep::chat;
using namespace lockstep::examples;
using json = nlohmann::ordered_json;

namespace {

double milliseconds(duration of) { return std::chrono::duration<double, std::milli>(of).count(); }

void add_latencies(report& to, const load& of) {
  std::vector<duration> took;
  for (const load::timing& each : of.messages()) took.push_back(each.took);
  const percentiles found = summarize(took);
  const std::pair<const char*, duration> all[] = {
      {"p50", found.p50}, {"p90", found.p90}, {"p99", found.p99}, {"p99.9", found.p999}, {"max", found.most}};
  json values;
  std::string text;
  for (const auto& [name, value] : all) {
    values[name] = milliseconds(value);
    text += fmt::format("{}{} {:.2f}", text.empty() ? "" : "  ", name, milliseconds(value));
  }
  to.add("Latency ms", values, text);
}

/// @return whether every node has everything in one order.
bool add_deliveries(report& to, const std::vector<delivery>& of) {
  const auto sound = std::find_if(of.begin(), of.end(), [](const delivery& each) { return each.trouble.empty(); });
  bool all_right = true;
  json nodes = json::array();
  for (const delivery& each : of) {
    const bool is_other = each.trouble.empty() && each.last != sound->last;
    const std::string trouble = is_other ? "has another order than " + sound->node.to_string() : each.trouble;
    all_right = all_right && trouble.empty();
    json one;
    one["node"] = each.node.to_string();
    one["delivered"] = each.there;
    one["last"] = each.last.index;
    one["chain"] = fmt::format("{:016x}", each.last.chain);
    if (!trouble.empty()) one["trouble"] = trouble;
    nodes.push_back(std::move(one));
  }
  std::string text = all_right ? fmt::format("yes, on {} nodes up to seq={}", of.size(), of.front().last.index) : "NO";
  for (const json& one : nodes) {
    if (one.contains("trouble"))
      text += fmt::format("; {}: {}", one["node"].get<std::string>(), one["trouble"].get<std::string>());
  }
  to.add("One order", all_right, text);
  to.add("Nodes", nodes, fmt::format("{}", of.size()));
  return all_right;
}

awaitable<void> stop_saying(load& all) {
  all.stop();
  co_return;
}

awaitable<void> put_under_load(real::env& env, stop_signal& signal, const load_options& options, output_format format,
                               exit_code& code) {
  load all(env, options);
  std::function<awaitable<void>()> stop = [&all] { return stop_saying(all); };
  co_await signal.run_until(all.run(), stop);
  if (all.messages().empty()) throw exit_error(exit_code::interrupted, "stopped before anything was sent");
  std::vector<delivery> deliveries;
  for (const address& node : options.nodes) {
    delivery found = co_await check_delivery(env, node, all, options.patience);
    deliveries.push_back(std::move(found));
  }
  const double seconds = std::chrono::duration<double>(all.took()).count();
  const double rate = static_cast<double>(all.messages().size()) / seconds;
  report told;
  told.add("Messages", all.messages().size());
  told.add("Seconds", seconds, fmt::format("{:.3f}", seconds));
  told.add("Messages per second", rate, fmt::format("{:.0f}", rate));
  add_latencies(told, all);
  if (!add_deliveries(told, deliveries)) code = exit_code::negative;
  told.print(format);
}

}  // namespace

int main(int argc, char** argv) {
  load_options options;
  options.id = 10'000 + std::random_device()() % 990'000;
  output_format format = output_format::text;
  program p("chat_load", "Sends many messages, and checks that all nodes have them in the same order.",
            {{"100 messages a second", "chat_load --endpoints 127.0.0.1:5001,127.0.0.1:5002 --rate 100 --count 100"},
             {"as fast as possible", "chat_load --endpoints 127.0.0.1:5001 --clients 16 --count 100000 --size 100"}},
            [&] {
              if (options.nodes.empty()) throw usage_error("--endpoints is required");
              if (options.bytes > max_text_bytes) {
                throw usage_error(fmt::format("--size: a message has at most {} bytes", max_text_bytes));
              }
              exit_code code = exit_code::ok;
              run_to_end([&](real::env& env, stop_signal& signal) {
                return put_under_load(env, signal, options, format, code);
              });
              return code;
            });
  p.describe_exit_codes({{exit_code::negative, "not every node has delivered every message once and in the same order"},
                         {exit_code::address_in_use, unused_code},
                         {exit_code::data_dir_locked, unused_code},
                         {exit_code::corruption, unused_code}});
  examples::add_tls_flags(p);
  const CLI::Range at_least_one(std::uint64_t{1}, std::uint64_t{100'000'000});
  add_endpoints(p.root(), options.nodes, "Nodes to talk to in turn, and to check", "--nodes");
  examples::add_option(p.root(), "--count", options.count, "How many messages")
      ->capture_default_str()
      ->check(at_least_one);
  p.root()
      .add_option("--rate", options.rate, "Messages a second; without it the next is sent when one is answered")
      ->check([](const std::string& text) {
        return std::strtod(text.c_str(), nullptr) > 0 ? "" : "expected a number above 0, not '" + text + "'";
      });
  examples::add_option(p.root(), "--clients", options.clients, "Connections; each has up to 64 messages under way")
      ->capture_default_str()
      ->check(CLI::Range(1, 1000));
  add_size(p.root(), "--size", options.bytes, "Pad each message to this size (default: no padding)");
  add_parsed(p.root(), "--client-id", options.id, parse_count, "NUMBER",
             "The name that others see; random by default, so that concurrent loads recognize their own messages");
  add_duration(p.root(), "--timeout,--patience", options.patience, "How long to wait for a node to accept a message");
  add_output(p.root(), format);
  return p.run(argc, argv);
}
