#include "kit/load/report.hpp"

#include "kit/output.hpp"
#include "kit/values.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <vector>

namespace lockstep::load {
namespace {

using json = nlohmann::ordered_json;
using std::chrono::nanoseconds;

struct percentile {
  const char* heading;
  const char* field;
  unsigned per_mille;
};
constexpr std::array<percentile, 4> percentiles{
    {{"p50", "p50", 500}, {"p90", "p90", 900}, {"p99", "p99", 990}, {"p99.9", "p999", 999}}};

/// The samples above the previous band's limit.
struct band {
  nanoseconds limit;
  std::uint64_t count;
};

/// The limits are 1, 2, 5, 10, 20 … microseconds, from the first band with a sample to the last.
std::vector<band> bands_of(const histogram& latencies) {
  std::vector<band> bands;
  std::uint64_t below = 0;
  for (nanoseconds decade = std::chrono::microseconds(1); below < latencies.count(); decade *= 10) {
    for (const int factor : {1, 2, 5}) {
      const std::uint64_t up_to = latencies.count_up_to(decade * factor);
      if (up_to != 0 && below < latencies.count()) bands.push_back({decade * factor, up_to - below});
      below = up_to;
    }
  }
  return bands;
}

double in_seconds(nanoseconds time) { return std::chrono::duration<double>(time).count(); }
double in_microseconds(nanoseconds time) { return static_cast<double>(time.count()) / 1000; }

double per_second(std::uint64_t count, const result& measured) {
  if (measured.elapsed <= nanoseconds(0)) return 0;
  return std::round(static_cast<double>(count) / in_seconds(measured.elapsed) * 10) / 10;
}

/// Three digits: "87.2us", "1.25ms", "10.0s".
std::string rounded(nanoseconds time) {
  if (time == nanoseconds(0)) return "0s";
  double value = in_microseconds(time);
  const char* unit = "us";
  for (const char* const larger : {"ms", "s"}) {
    if (value < 999.5) break;
    value /= 1000;
    unit = larger;
  }
  return fmt::format("{:.{}f}{}", value, value < 9.995 ? 2 : value < 99.95 ? 1 : 0, unit);
}

std::string counted(std::uint64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string summary(const std::string& server, const options& load, const result& measured) {
  examples::report lines;
  lines.add("Server", server)
      .add("Load", fmt::format("{} on {}, {}% reads", counted(load.clients, "client"),
                               counted(load.connections, "connection"), load.read_percent))
      .add("Keys", fmt::format("{} under {}, values of {}", load.keys, load.prefix,
                               examples::format_size(static_cast<double>(load.value_bytes))))
      .add("Duration", rounded(measured.elapsed) + (measured.interrupted ? " (interrupted)" : ""))
      .add("Throughput", fmt::format("{:.0f} ops/s", per_second(measured.succeeded(), measured)));
  if (load.rate != 0) lines.add("Schedule", fmt::format("{} ops/s, {} not sent", load.rate, measured.unsent));
  if (measured.misses != 0) lines.add("Misses", counted(measured.misses, "get") + " found no value");
  lines.add("Errors", measured.failed());
  std::string text = lines.text();
  for (const auto& [code, kind] : measured.errors) {
    text += fmt::format("  {} such as: {}\n", kind.count, examples::escape(kind.first));
  }
  return text;
}

std::string table_heading() {
  std::string line = fmt::format("\n   {:>11}{:>10}{:>9}", "count", "ops/s", "mean");
  for (const percentile& each : percentiles) line += fmt::format("{:>9}", each.heading);
  return line + fmt::format("{:>9}\n", "max");
}

std::string table_row(std::string_view name, const histogram& latencies, const result& measured) {
  if (latencies.count() == 0) return {};
  std::string line = fmt::format("{}{:>11}{:>10.0f}{:>9}", name, latencies.count(),
                                 per_second(latencies.count(), measured), rounded(latencies.mean()));
  for (const percentile& each : percentiles) line += fmt::format("{:>9}", rounded(latencies.quantile(each.per_mille)));
  return line + fmt::format("{:>9}\n", rounded(latencies.max()));
}

std::string chart(std::string_view name, const histogram& latencies) {
  constexpr std::uint64_t longest_bar = 40;
  if (latencies.count() == 0) return {};
  const std::vector<band> bands = bands_of(latencies);
  std::uint64_t most = 1;
  for (const band& each : bands) most = std::max(most, each.count);
  std::string text = fmt::format("\n{} latency\n", name);
  for (const band& each : bands) {
    const double percent = 100 * static_cast<double>(each.count) / static_cast<double>(latencies.count());
    text += fmt::format("  <= {:>5}{:>11}{:>7.1f}%", examples::format_duration(each.limit), each.count, percent);
    if (each.count != 0) text += "  " + std::string((each.count * longest_bar + most - 1) / most, '#');
    text += '\n';
  }
  return text;
}

json latency_json(const histogram& latencies) {
  if (latencies.count() == 0) return nullptr;
  json out;
  out["min"] = in_microseconds(latencies.min());
  out["mean"] = in_microseconds(latencies.mean());
  for (const percentile& each : percentiles) out[each.field] = in_microseconds(latencies.quantile(each.per_mille));
  out["max"] = in_microseconds(latencies.max());
  return out;
}

json operation_json(const histogram& latencies, const result& measured) {
  json out;
  out["count"] = latencies.count();
  out["ops_per_second"] = per_second(latencies.count(), measured);
  out["latency_us"] = latency_json(latencies);
  json& bands = out["histogram"] = json::array();
  for (const band& each : bands_of(latencies)) {
    json& one = bands.emplace_back();
    one["up_to_us"] = each.limit / std::chrono::microseconds(1);
    one["count"] = each.count;
  }
  return out;
}

}  // namespace

std::string report_text(const std::string& server, const options& load, const result& measured) {
  std::string text = summary(server, load, measured);
  if (measured.succeeded() == 0) return text;
  text += table_heading() + table_row("put", measured.puts, measured) + table_row("get", measured.gets, measured);
  return text + chart("put", measured.puts) + chart("get", measured.gets);
}

json report_json(const std::string& server, const options& load, const result& measured) {
  json out;
  out["server"] = server;
  out["clients"] = load.clients;
  out["connections"] = load.connections;
  out["rate"] = load.rate == 0 ? json() : json(load.rate);
  out["read_percent"] = load.read_percent;
  out["keys"] = load.keys;
  out["prefix"] = examples::json_bytes(load.prefix);
  out["value_bytes"] = load.value_bytes;
  out["seconds"] = in_seconds(measured.elapsed);
  out["interrupted"] = measured.interrupted;
  out["operations"] = measured.succeeded();
  out["ops_per_second"] = per_second(measured.succeeded(), measured);
  out["unsent"] = measured.unsent;
  out["misses"] = measured.misses;
  out["errors"] = measured.failed();
  json& kinds = out["error_kinds"] = json::array();
  for (const auto& [code, kind] : measured.errors) {
    json& one = kinds.emplace_back();
    one["exit_code"] = static_cast<int>(code);
    one["count"] = kind.count;
    one["first"] = kind.first;
  }
  out["put"] = operation_json(measured.puts, measured);
  out["get"] = operation_json(measured.gets, measured);
  return out;
}

}  // namespace lockstep::load
