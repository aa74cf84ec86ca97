// A node's HTTP endpoints for monitoring and browsers.
//
//   /          a page that shows the group live       /events    what the page is fed with (server-sent events)
//   /metrics   for Prometheus                         /status    the node's status as JSON
//   /healthz   200 while the process works            /readyz    200 when it can serve clients, otherwise 503 and why
//
// /readyz also covers the certificate, and /metrics has the lockstep_ metrics that all programs share.
#pragma once

#include "kit/ready.hpp"

#include <lockstep/env/real.hpp>

#include <nlohmann/json.hpp>

#include <functional>
#include <memory>
#include <string>

namespace lockstep::examples {

/// The content of the endpoints.
struct monitored {
  std::string page;  ///< HTML, in which "null /* the group */" is replaced by group(); empty: no page and no events
  std::function<awaitable<nlohmann::ordered_json>()> group;
  std::function<nlohmann::ordered_json()> status;            ///< optional
  std::function<std::string()> metrics;                      ///< optional
  std::function<std::string()> not_ready;                    ///< why; empty: it is ready
  std::function<nlohmann::ordered_json()> health = nullptr;  ///< if set, /health has it, with the status of /readyz
  std::function<std::string()> directory = nullptr;          ///< of the node's data; required
  std::function<std::uint64_t()> repairs = nullptr;          ///< of its damaged files
  std::function<awaitable<void>()> refresh = nullptr;        ///< if set, it runs before each answer
};

/// One metric without labels, in Prometheus' text format. A name that ends in _total is a counter.
std::string metric_text(std::string_view name, std::string_view help, std::uint64_t value);

inline constexpr const char* probes_help = "Serve /metrics, /healthz and /readyz on this port";

/// Serves from its construction until close(), on the environment's executor, which must belong to an io_context.
/// Without a page and refresh(), no answer is ever pending, and the destructor is enough.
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

/// Serves `of` at `host` if there is a `port`, and then prints the `ready:` line. @return null without a port.
inline std::unique_ptr<http_server> announce_ready(real::env& on, std::vector<listening> ports,
                                                   const data_directory& data, monitored of, const std::string& host,
                                                   std::optional<std::uint16_t> port) {
  std::unique_ptr<http_server> http;
  if (port) {
    http = std::make_unique<http_server>(on, std::move(of), address(host, *port));
    ports.push_back({"http", http->local_address()});
  }
  print_ready(ports, data);
  return http;
}

}  // namespace lockstep::examples
