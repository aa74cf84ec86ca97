// The HTTP listener of all programs, and one request with its answer. Only listener.cpp knows RESTinio.
#pragma once

#include <lockstep/base/detail/linkage.hpp>
#include <lockstep/env/real.hpp>

#include <functional>
#include <map>
#include <memory>
#include <stdexcept>

namespace lockstep::detail::http {

/// A request that deserves the status 400.
struct LOCKSTEP_VISIBLE bad_request : std::runtime_error {
  using std::runtime_error::runtime_error;
};

class http_exchange {
 public:
  virtual ~http_exchange() = default;

  [[nodiscard]] virtual std::string_view verb() const = 0;
  /// The path and the query, as they were sent.
  [[nodiscard]] virtual const std::string& target() const = 0;
  /// Both are decoded. @throws bad_request.
  [[nodiscard]] virtual std::string path() const = 0;
  [[nodiscard]] virtual std::map<std::string, std::string> query() const = 0;
  /// Without surrounding white space; empty when it is missing.
  [[nodiscard]] virtual std::string header(std::string_view name) const = 0;
  [[nodiscard]] virtual bool accepts_zstd() const = 0;
  [[nodiscard]] virtual const std::string& body() const = 0;
  /// Whether the client has closed the connection, or its sending half. It costs a system call.
  [[nodiscard]] virtual bool has_client_left() const = 0;

  /// The response's headers.
  std::map<std::string, std::string> headers{
      {"Content-Type", "application/json"}, {"Cache-Control", "no-store"}, {"X-Content-Type-Options", "nosniff"}};

  /// Sends the whole response; for HEAD without its content. A large answer to a GET becomes 503 while slow clients
  /// have yet to take 256 MiB of other answers.
  virtual void respond(std::uint16_t status, std::string content) = 0;
  /// Sends a part of an answer with status 200, and waits while the client is slow.
  /// @throws system_error: the client has gone, or has asked by HEAD and has its answer.
  virtual awaitable<void> stream(std::string part) = 0;
  /// Marks a stream as complete. Without this call it is cut off.
  virtual void end_stream() = 0;
};

struct http_options {
  bool encrypts = true;                                ///< HTTPS, if the environment has certificates
  std::size_t max_body_bytes = std::size_t{16} << 20;  ///< a larger request gets 413
  /// Further connections wait to be accepted. A quarter of the process's descriptors is a second limit.
  std::size_t max_connections = 10'000;
  /// For the next request. Each byte of content gives back a millisecond, so an upload may take long if it keeps
  /// flowing. A response is cut off when its client has taken nothing for twice as long.
  duration read_timeout = std::chrono::minutes(1);
};

inline constexpr http_options probe_options{
    .encrypts = false, .max_body_bytes = 8 << 10, .max_connections = 512, .read_timeout = std::chrono::seconds(10)};

/// A large upload gets 503 while 256 MiB of others are arriving or being handled.
/// Thread safety: none; everything on the environment's executor, which must belong to an io_context.
class http_listener {
 public:
  using handler = std::function<void(std::shared_ptr<http_exchange>)>;

  /// @throws system_error.
  static std::unique_ptr<http_listener> open(real::env& in, const address& where, handler answer,
                                             const http_options& options = {});
  /// Stops listening. Connections that are still open get no more answers from the handler.
  virtual ~http_listener() = default;

  address local;
  std::size_t max_connections = 0;  ///< the lower of both limits
};

}  // namespace lockstep::detail::http
