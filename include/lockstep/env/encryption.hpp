// The interface through which real::env encrypts connections (env_options::encryption). lockstep/tls.hpp implements it.
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/base/ids.hpp"

#include LOCKSTEP_ASIO(asio/basic_stream_socket.hpp)
#include LOCKSTEP_ASIO(asio/buffer.hpp)
#include LOCKSTEP_ASIO(asio/generic/stream_protocol.hpp)

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::real {

namespace detail {
using generic_socket = asio::basic_stream_socket<asio::generic::stream_protocol>;
}

/// An encrypted connection. Its first use starts the handshake. One read and one write may be pending at a time. They
/// complete on the socket's executor and keep the object alive until then.
class encrypted_socket {
 public:
  using completion = std::function<void(error_code, std::size_t)>;

  virtual ~encrypted_socket() = default;
  /// Completes when both sides are authenticated.
  virtual void shake_hands(completion done) = 0;
  /// The buffer must stay valid until completion. The end of the connection is reported as asio::error::eof.
  virtual void read_some(asio::mutable_buffer buffer, completion done) = 0;
  /// Encrypts and sends some of `buffer`, which must stay valid until `done` gets the count.
  virtual void write_some(asio::const_buffer buffer, completion done) = 0;

  enum class operation : std::uint8_t { handshake, read, write };
  /// Ends that pending operation with operation_aborted. The default ends the others too.
  virtual void cancel(operation /*which*/) {
    error_code ignored;
    socket().cancel(ignored);
  }

  /// The underlying socket. Reading or writing it directly bypasses the encryption.
  [[nodiscard]] virtual detail::generic_socket& socket() noexcept = 0;
  /// Returns the peer's authenticated name; empty before the handshake.
  [[nodiscard]] virtual std::string certified_name() const = 0;
  /// Returns whether the peer is authenticated as node `id`.
  [[nodiscard]] virtual bool is_certified(node_id id) const = 0;
  /// Returns whether the peer is authenticated as some node, and so is no mere client. The default cannot tell.
  [[nodiscard]] virtual bool is_certified_as_node() const { return true; }
};

/// Encrypts the connections of a real::env. tls::certificates implements it.
class encryption {
 public:
  enum class side : std::uint8_t { client, server };

  virtual ~encryption() = default;
  /// Wraps a new connection. Does not block.
  virtual std::shared_ptr<encrypted_socket> begin(detail::generic_socket socket, side role) = 0;

  /// When this program's certificate expires. The default cannot tell.
  [[nodiscard]] virtual std::optional<std::chrono::sys_seconds> expiry() { return std::nullopt; }
  /// Looks for no renewal, and any thread may call it.
  [[nodiscard]] virtual bool has_expired() const noexcept { return false; }
};

namespace detail {
/// Takes --tls-cert, --tls-key and --tls-ca out of a program's arguments. Set in programs that include
/// lockstep/tls.hpp.
LOCKSTEP_PROCESS_WIDE inline std::shared_ptr<encryption> (*take_encryption)(std::vector<std::string>& arguments) =
    nullptr;
}  // namespace detail

}  // namespace lockstep::real
