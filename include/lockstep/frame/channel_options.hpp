// A channel's identity, limits and timeouts.
#pragma once

#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/env/env.hpp"

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

namespace lockstep {

/// The identity that the peer gave in its handshake.
struct peer_info {
  peer_info() {}

  node_id node = 0;  ///< 0: a client that is not a member
  std::uint64_t features = 0;
  std::string cluster;
  std::string purpose;   ///< the service that the peer requested; empty if the peer accepted the connection
  std::string address;   ///< human-readable: "127.0.0.1:7879"
  std::string settings;  ///< see channel_options; empty from releases up to 0.3.0
  std::optional<std::string> certified_name;  ///< the first name in its certificate; unset without TLS
};

/// The reason for refusing a connection. Both sides report the text.
struct refusal {
  /// Return it from channel_options::admit to reject a peer.
  refusal(errc code, std::string text) : cause(code), reason(std::move(text)) {}

  errc cause;          ///< wrong_node, overloaded, unknown_method and closed arrive as such, others as remote_failure
  std::string reason;  ///< appears in the peer's error; at most 255 bytes
};

/// The identity that one side gives in its handshake.
struct channel_identity {
  std::string cluster;
  node_id node = 0;
  std::uint64_t features = 0;
  std::string settings{};
};

/// The identity that a channel presents, the peers that it admits, and its limits and timeouts.
struct channel_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  channel_options() {}

  // This side's identity.
  std::string cluster;         ///< at most 64 bytes; must be equal on both sides
  node_id node = 0;            ///< 0: a client that is not a member
  std::uint64_t features = 0;  ///< bits that the program defines; each side sees the other's
  std::string purpose;         ///< the service to request, at most 32 bytes; empty when accepting
  std::string settings;        ///< a text for the peer's `admit` to compare with its own; at most 255 bytes

  // Admission of peers.
  node_id expected_node = 0;  ///< other nodes are refused; 0 admits any node
  /// With TLS, refuses a peer whose certificate names no node. Set it before you send a secret: the holder of a
  /// client's certificate could otherwise pose as a server.
  bool expects_node_certificate = false;
  /// Is called for a peer that passed all other checks. Return a refusal to reject the peer.
  std::function<std::optional<refusal>(const peer_info&)> admit;

  /// Chooses this side's identity, if it accepts connections for several clusters or nodes. It is called with the
  /// peer's hello, and this side sends nothing until then. An empty result selects the identity in these options.
  std::function<std::optional<channel_identity>(const peer_info&)> identify;

  // Sizes.
  std::size_t max_frame_bytes = std::size_t{16} << 20;     ///< largest payload, sent or received; below 4 GiB
  std::size_t read_buffer_bytes = std::size_t{256} << 10;  ///< largest single read
  std::size_t send_queue_bytes = std::size_t{1} << 20;     ///< copied but unsent bytes at which senders wait
  std::size_t coalesce_bytes = std::size_t{256} << 10;     ///< copied bytes at which a write does not wait for more
  std::size_t copy_bytes = std::size_t{16} << 10;          ///< larger payloads are sent from their sender's memory

  // Timeouts. 0 disables one, except where noted.
  duration handshake_timeout = std::chrono::seconds(5);  ///< for each of the peer's two messages; 0 is not allowed
  duration close_timeout = std::chrono::seconds(2);      ///< ends a close() without progress; 0 is not allowed
  duration idle_timeout{0};  ///< a receive fails after this much silence (noticed up to 25 % later)
  duration keepalive{0};     ///< a keepalive is sent after this long without sending (up to 50 % later)
};

}  // namespace lockstep
