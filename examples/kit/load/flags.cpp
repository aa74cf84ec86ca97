#include "kit/load/flags.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::load {
namespace {

constexpr std::uint64_t most_clients = 10'000;
constexpr std::uint64_t most_connections = 1000;          // a server accepts 1,024
constexpr std::uint64_t most_clients_a_connection = 256;  // rpc_options::max_requests
constexpr std::uint64_t most_bytes_in_flight = std::uint64_t{1} << 30;
constexpr std::uint64_t highest_rate = 100'000'000;
constexpr std::uint64_t most_keys = 100'000'000;
constexpr std::uint64_t usual_keys = 1000;
constexpr std::uint64_t usual_stored_bytes = std::uint64_t{64} << 20;
constexpr std::size_t longest_prefix = 1024;

CLI::Option* add_count(CLI::App& to, const std::string& name, std::uint64_t& target, std::uint64_t most,
                       const std::string& text) {
  const auto parse = [most](std::string_view typed) { return examples::parse_number(typed, 1, most); };
  return examples::add_parsed(to, name, target, parse, "N", text);
}

std::uint64_t parse_percent(std::string_view typed) {
  if (typed.ends_with('%')) typed.remove_suffix(1);
  return examples::parse_number(typed, 0, 100);
}

std::chrono::nanoseconds parse_length(std::string_view typed) {
  const std::chrono::nanoseconds length = examples::parse_duration(typed);
  if (length >= std::chrono::milliseconds(1) && length <= std::chrono::days(30)) return length;
  throw std::invalid_argument(fmt::format("'{}': expected 1ms to 30d", typed));
}

std::uint64_t parse_value_size(std::string_view typed, value_limits values) {
  const std::uint64_t bytes = examples::parse_size(typed);
  if (bytes >= values.least_bytes && bytes <= values.most_bytes) return bytes;
  throw std::invalid_argument(
      fmt::format("'{}': expected {} to {}", typed, values.least_bytes, examples::spell_size(values.most_bytes)));
}

std::string parse_prefix(std::string_view typed) {
  if (!typed.empty() && typed.size() <= longest_prefix) return std::string(typed);
  throw std::invalid_argument(fmt::format("expected 1 to {} bytes", longest_prefix));
}

}  // namespace

void add_flags(examples::program& of, CLI::App& command, options& target, value_limits values) {
  using examples::add_parsed;
  add_count(command, "--clients", target.clients, most_clients, "Clients, each with one request in flight")
      ->default_str(std::to_string(target.clients));
  add_count(command, "--rate", target.rate, highest_rate,
            "Send N requests a second on a schedule, and measure each from its planned time");
  add_parsed(command, "--duration", target.length, parse_length, "DURATION",
             "How long to measure; Ctrl+C prints the result so far")
      ->default_str(examples::format_duration(target.length));
  add_parsed(command, "--reads", target.read_percent, parse_percent, "PERCENT", "Share of gets; the rest are puts")
      ->default_str(std::to_string(target.read_percent));
  const auto parse_size = [values](std::string_view typed) { return parse_value_size(typed, values); };
  add_parsed(command, "--value-size", target.value_bytes, parse_size, "SIZE", "Size of each value")
      ->default_str(examples::spell_size(target.value_bytes));
  add_count(command, "--keys", target.keys, most_keys,
            "Keys to choose from at random; by default 1000, or as many as hold 64MiB");
  add_count(command, "--connections", target.connections, most_connections,
            "Connections that the clients share; by default one for 256 clients");
  add_parsed(command, "--prefix", target.prefix, parse_prefix, "TEXT",
             "Only keys that begin with TEXT and a random id of the run are written. They are removed at the end")
      ->default_str(target.prefix);
  of.prepare(command, [&target] { complete(target); });
}

void complete(options& load) {
  using examples::usage_error;
  const std::uint64_t needed = (load.clients + most_clients_a_connection - 1) / most_clients_a_connection;
  if (load.connections == 0) load.connections = needed;
  if (load.connections < needed) {
    throw usage_error(fmt::format("--connections: {} clients need at least {}; a connection serves {} requests at once",
                                  load.clients, needed, most_clients_a_connection));
  }
  if (load.connections > load.clients) {
    throw usage_error(fmt::format("--connections: {} is more than --clients, {}", load.connections, load.clients));
  }
  if (load.clients * load.value_bytes > most_bytes_in_flight) {
    throw usage_error(fmt::format("--clients times --value-size is more than {} in flight; lower one of them",
                                  examples::spell_size(most_bytes_in_flight)));
  }
  if (load.keys == 0) {
    const std::uint64_t fitting = usual_stored_bytes / std::max<std::uint64_t>(load.value_bytes, 1);
    load.keys = std::clamp<std::uint64_t>(fitting, 1, usual_keys);
  }
}

}  // namespace lockstep::load
