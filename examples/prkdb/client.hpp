// client: accesses a database that runs in other processes.
//
//   prkdb::collection<order> orders(prkdb::connect(env, "10.0.0.1:8080,10.0.0.2:8080"));
#pragma once

#include "prkdb/core/endpoint.hpp"
#include "prkdb/environment.hpp"

#include <memory>

namespace lockstep {
template <class Env>
class basic_rpc_client;
}

namespace lockstep::prkdb {

enum class method : std::uint32_t;

struct client_options {
  std::string token{};  ///< the bearer token
  duration timeout = std::chrono::seconds(10);
};

/// Uses only the addresses that it was given. If a node is unreachable or not the leader, it tries the next, until the
/// timeout. It never resends a write whose outcome is unknown.
class client final : public endpoint {
 public:
  /// @param addresses  HOST:PORT, with commas. @throws error: invalid.
  client(env& in, std::string_view addresses, client_options options = {});

  awaitable<write_token> write(const write_batch& batch) override;
  awaitable<page> scan(const scan_request& asked) override;
  awaitable<page> changes(const changes_request& asked) override;

  /// Calls any method of node/protocol.hpp. @param wait  how long the request may wait, in addition to the timeout.
  awaitable<std::string> call(method what, std::string arguments, duration wait = duration(0));

 private:
  using connection = std::shared_ptr<basic_rpc_client<env>>;
  connection connection_to(std::size_t node);

  env& env_;
  const client_options options_;
  const std::vector<address> addresses_;
  std::vector<connection> connections_;
  std::size_t current_ = 0;
};

inline std::shared_ptr<endpoint> connect(env& in, std::string_view addresses, client_options options = {}) {
  return std::make_shared<client>(in, addresses, std::move(options));
}

}  // namespace lockstep::prkdb
