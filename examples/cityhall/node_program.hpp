// The parts that the leader and replica programs share: a store, listening ports, log lines, exit codes.
#pragma once

#include "cityhall/commands.hpp"
#include "cityhall/store.hpp"
#include "common/run.hpp"
#include "monitoring/http_server.hpp"

#include <lockstep/catchup/mend.hpp>

#include <functional>
#include <memory>
#include <string>

namespace lockstep::cityhall {

using node_store = basic_store<real::env>;

/// Runs `node` until a signal stops it.
/// @throws exit_error for faults that an operator can fix; other exceptions of `node` pass through.
examples::exit_code run_node(const node_options& options,
                             const std::function<awaitable<void>(real::env&, stop_signal&)>& node);

/// Opens the store in options.data_dir. Logs its contents now, and any failed snapshot or damage later.
/// @param mending  where it finds copies. Only a replica starts over: it can fetch everything again.
awaitable<std::unique_ptr<node_store>> open_store(real::env& env, const node_options& options,
                                                  const mend_options<real::env>& mending,
                                                  std::shared_ptr<spdlog::logger> log);

/// @throws exit_error that names the address.
real::acceptor listen(real::env& env, const std::string& host, std::uint16_t port);

/// Serves --http. @param health  returns the text of status_reply::health. @return null without that flag.
std::unique_ptr<examples::http_server> monitor(real::env& env, const node_options& options, const node_store& store,
                                               std::function<std::string()> health);

/// Returns a callback for leader_events and replica_events that logs at `level`.
inline std::function<void(const std::string&)> log_at(spdlog::level::level_enum level,
                                                      std::shared_ptr<spdlog::logger> log) {
  return [level, to = std::move(log)](const std::string& text) { to->log(level, "{}", text); };
}

}  // namespace lockstep::cityhall
