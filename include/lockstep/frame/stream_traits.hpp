// Adapts a stream for a channel: an environment's stream, or any other Asio stream, such as a socket or a TLS stream.
//
// An environment's stream (env/env.hpp) provides all these operations. Other streams need only async_read_some,
// async_write_some and lowest_layer(); the channel does without the rest.
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"

#include LOCKSTEP_ASIO(asio/error.hpp)

#include <concepts>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>

namespace lockstep {

/// A stream with a non-blocking gather write, which sends a batch of frames in one system call.
template <class S>
concept writes_now = requires(S& stream, std::span<const bytes_view> gather, error_code& ec) {
  { stream.write_now(gather, ec) } -> std::same_as<std::size_t>;
};

/// A stream that can also send from a file, so that the process does not copy the bytes.
template <class S>
concept sends_files = writes_now<S> && requires(S& stream, const char* path, error_code& ec) {
  {
    stream.send_file_now(stream.open_to_send(path).get(), std::uint64_t{}, std::size_t{}, ec)
    } -> std::same_as<std::size_t>;
};

namespace detail {

/// Returns whether write_now() works on this particular stream. It does not on an encrypted one.
template <class S>
bool can_write_now(const S& stream) {
  if constexpr (requires { stream.is_encrypted(); }) return writes_now<S> && !stream.is_encrypted();
  return writes_now<S>;
}

/// Shuts down sending. If the stream cannot do that, its peer sees end of file only at close().
template <class S>
void shutdown_send(S& stream, error_code& ec) {
  if constexpr (requires { stream.shutdown_send(ec); }) {
    stream.shutdown_send(ec);
  } else if constexpr (requires { stream.lowest_layer().shutdown(S::lowest_layer_type::shutdown_send, ec); }) {
    (void)stream.lowest_layer().shutdown(S::lowest_layer_type::shutdown_send, ec);
  }
}

/// Translates the error of a read. shutdown_send() ends the socket beneath an asio::ssl::stream, because Asio's TLS
/// shutdown cannot end one direction. The peer's stream calls that truncated, but it is so only inside a TLS record.
template <class S>
error_code read_error([[maybe_unused]] S& stream, error_code ec) {
  // Argument-dependent lookup finds OpenSSL's functions, so this header needs none of its headers.
  if constexpr (requires { SSL_has_pending(stream.native_handle()); }) {
    constexpr int stream_truncated = 1;  // of asio::ssl::error
    if (ec.value() != stream_truncated || std::string_view(ec.category().name()) != "asio.ssl.stream") return ec;
    const bool awaits_body = std::string_view(SSL_rstate_string(stream.native_handle())) == "RB";
    if (awaits_body || SSL_has_pending(stream.native_handle()) != 0) return errc::truncated;
    return asio::error::eof;
  } else {
    return ec;
  }
}

/// Closes both directions. Pending operations complete with an error.
template <class S>
void close_stream(S& stream) {
  error_code ignored;
  if constexpr (requires { stream.lowest_layer().close(ignored); } && !writes_now<S>) {
    (void)stream.lowest_layer().close(ignored);
  } else {
    stream.close();
  }
}

/// Returns the peer's address for messages.
template <class S>
std::string remote_address(const S& stream) {
  if constexpr (requires {
                  { stream.remote_address() } -> std::convertible_to<std::string>;
                }) {
    return stream.remote_address();
  } else {
    return "(unnamed)";
  }
}

}  // namespace detail
}  // namespace lockstep
