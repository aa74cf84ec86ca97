// metrics_server: /metrics, /health, /readyz and a live page, for the nodes of one process. It shows no keys or values,
// and asks for no token.
#pragma once

#include "kit/http/http_server.hpp"
#include "prkdb/replication_manager.hpp"

namespace lockstep::prkdb {

/// Serves from its construction on. close() before the destructor, unless the executor never runs again.
class metrics_server {
 public:
  /// @throws runtime_error: the address cannot be listened on.
  metrics_server(env& in, const address& where);

  void add(const replication_manager& shown) { nodes_.push_back(shown.node_); }
  awaitable<void> close() { return http_.close(); }
  [[nodiscard]] const address& local_address() const { return http_.local_address(); }

 private:
  [[nodiscard]] examples::monitored monitor() const;
  [[nodiscard]] nlohmann::ordered_json of_all(nlohmann::ordered_json (node_status::*part)() const) const;
  [[nodiscard]] awaitable<nlohmann::ordered_json> group() const;

  std::vector<std::shared_ptr<node>> nodes_;
  examples::http_server http_;
};

}  // namespace lockstep::prkdb
