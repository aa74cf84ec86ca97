#include "kit/load/bench.hpp"

#include "kit/load/report.hpp"
#include "kit/load/runner.hpp"
#include "kit/run.hpp"

#include <lockstep/async/first_failure.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <random>
#include <utility>

namespace lockstep::load {
namespace {

using examples::exit_code;
using examples::exit_error;
using examples::output_format;

awaitable<void> fill_and_measure(runner& run, const std::string& server, const options& load, output_format format) {
  co_await run.fill();
  const result measured = co_await run.measure();
  examples::write_out(format == output_format::json ? examples::json_text(report_json(server, load, measured), 2) + "\n"
                                                    : report_text(server, load, measured));
  examples::flush_out();  // before the removal, which a second signal may end
  if (measured.errors.empty()) co_return;
  const auto& [code, kind] = *measured.errors.rbegin();
  throw exit_error(code, fmt::format("{} of {} requests failed: {}", measured.failed(),
                                     measured.failed() + measured.succeeded(), kind.first));
}

/// Combines the failure of the removal with that of the run, if there was one.
exit_error keys_remain(const options& load, const exit_error& removal, first_failure& run) {
  const std::string text = fmt::format("keys that begin with '{}' may remain: {}", load.prefix, removal.what());
  try {
    run.rethrow();
  } catch (const exit_error& earlier) {
    if (earlier.code() != exit_code::ok)
      return {std::max(earlier.code(), removal.code()), earlier.what() + ("; " + text)};
  } catch (const std::exception& earlier) {
    return {exit_code::failure, earlier.what() + ("; " + text)};
  }
  return {removal.code(), text};
}

awaitable<void> connect_and_run(real::env& env, const stop_signal& signal, const options& load, output_format format,
                                const connector& connect) {
  std::vector<std::unique_ptr<connection>> connections;
  std::string server;
  do {
    connections.push_back(connect(env));
    server = co_await connections.back()->open();
  } while (connections.size() < load.connections && !signal.has_come());
  std::vector<std::unique_ptr<client>> clients;
  for (std::size_t i = 0; i < load.clients; ++i) clients.push_back(connections[i % connections.size()]->make_client());

  const auto run = std::make_unique<runner>(env, signal, load, std::move(clients));
  first_failure failure;
  co_await failure.of(fill_and_measure(*run, server, load, format));
  try {
    co_await run->remove_keys();
  } catch (const exit_error& error) {
    throw keys_remain(load, error, failure);
  }
  for (const auto& each : connections) co_await each->close();
  failure.rethrow();
}

}  // namespace

void bench(options load, output_format format, const connector& connect) {
  load.prefix += fmt::format("{:08x}/", std::random_device()());
  try {
    examples::run_to_end(
        [&](real::env& env, stop_signal& signal) { return connect_and_run(env, signal, load, format, connect); });
  } catch (const exit_error& error) {
    throw exit_error(error.code(), examples::escape(error.what()));  // it may contain a peer's bytes
  }
}

}  // namespace lockstep::load
