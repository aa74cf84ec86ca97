// A node's HTTP endpoints for monitoring and browsers.
//
//   /          a page that shows the group live       /events    what the page is fed with (server-sent events)
//   /metrics   for Prometheus                         /status    the node's status as JSON
//   /healthz   200 while the process works            /readyz    200 when it can serve clients, otherwise 503 and why
#pragma once

#include <lockstep/env/real.hpp>

#include <nlohmann/json.hpp>

#include <functional>
#include <memory>
#include <string>

namespace lockstep::examples {

/// The content of the endpoints.
struct monitored {
  std::string page;  ///< HTML, in which "null /* the group */" is replaced by group()
  std::function<awaitable<nlohmann::ordered_json>()> group;
  std::function<nlohmann::ordered_json()> status;
  std::function<std::string()> metrics;
  std::function<std::string()> not_ready;                    ///< why; empty: it is ready
  std::function<nlohmann::ordered_json()> health = nullptr;  ///< if set, /health has it, with the status of /readyz
};

/// Serves from its construction until close(), on the environment's executor, which must belong to an io_context.
/// Connections that are idle then stay open until that io_context ends. Thread safety: none.
class http_server {
 public:
  /// @throws exit_error: the address cannot be listened on.
  http_server(real::env& env, monitored of, const address& where);
  http_server(const http_server&) = delete;
  ~http_server();

  /// Takes no more requests, and ends the pages' event streams. Idempotent.
  awaitable<void> close();
  [[nodiscard]] const address& local_address() const;

 private:
  class implementation;
  std::unique_ptr<implementation> implementation_;
};

}  // namespace lockstep::examples
