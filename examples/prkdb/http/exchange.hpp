// One HTTP request and its answer, and the listener that brings them. Only listener.cpp knows RESTinio.
#pragma once

#include <lockstep/env/real.hpp>

#include <functional>
#include <map>
#include <memory>

namespace lockstep::prkdb {

class http_exchange {
 public:
  virtual ~http_exchange() = default;

  [[nodiscard]] virtual std::string_view verb() const = 0;
  /// Decoded. @throws error: invalid.
  [[nodiscard]] virtual std::string path() const = 0;
  [[nodiscard]] virtual std::map<std::string, std::string> query() const = 0;
  /// Empty when it is missing.
  [[nodiscard]] virtual std::string header(std::string_view name) const = 0;
  [[nodiscard]] virtual bool accepts_zstd() const = 0;
  [[nodiscard]] virtual const std::string& body() const = 0;

  /// The response's headers.
  std::map<std::string, std::string> headers{
      {"Content-Type", "application/json"}, {"Cache-Control", "no-store"}, {"X-Content-Type-Options", "nosniff"}};

  /// Sends the whole response.
  virtual void respond(std::uint16_t status, std::string content) = 0;
  /// A part of an answer with status 200. Waits while the client is slow. @throws system_error when it has gone.
  virtual awaitable<void> stream(std::string part) = 0;
  virtual void end_stream() = 0;
};

class http_listener {
 public:
  using handler = std::function<void(std::shared_ptr<http_exchange>)>;

  /// HTTPS with the environment's certificates, if it has some. @throws system_error.
  static std::unique_ptr<http_listener> open(real::env& in, const address& where, handler answer);
  /// Stops listening. Connections that are still open get no more answers from the handler.
  virtual ~http_listener() = default;

  address local;
};

}  // namespace lockstep::prkdb
