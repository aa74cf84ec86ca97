// What a program supplies to be measured: a connection, and clients that put, get and remove keys over it.
#pragma once

#include <lockstep/env/real.hpp>

#include <functional>
#include <memory>
#include <string>
#include <string_view>

namespace lockstep::load {

/// Makes one request at a time, so it can reuse its buffers. Arguments stay valid until the request completes.
/// A failed request throws exit_error. The codes negative, usage and unreachable promise that nothing was written.
class client {
 public:
  virtual ~client() = default;
  /// @param value  consists of ASCII letters.
  virtual awaitable<void> put(std::string_view key, std::string_view value) = 0;
  /// @return whether the key exists.
  virtual awaitable<bool> get(std::string_view key) = 0;
  /// Also succeeds if the key does not exist.
  virtual awaitable<void> remove(std::string_view key) = 0;
};

/// Outlives its clients.
class connection {
 public:
  virtual ~connection() = default;
  /// @return the server's name for the report. @throws exit_error
  virtual awaitable<std::string> open() = 0;
  virtual std::unique_ptr<client> make_client() = 0;
  /// Is called after the keys were removed.
  virtual awaitable<void> close() { co_return; }
};

using connector = std::function<std::unique_ptr<connection>(real::env&)>;

}  // namespace lockstep::load
