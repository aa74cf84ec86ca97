// any_channel: frames to and from one peer, whatever carries them: a connection, or a share of one (mux/).
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/buffer_donor.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/frame/codec.hpp"

#include <cstdint>
#include <span>
#include <utility>

namespace lockstep {

/// Carries frames to and from one peer, over a whole connection or a share of one.
///
/// The calls behave as those of basic_channel after its handshake. Frames have the id 0.
class any_channel {
 public:
  virtual ~any_channel() = default;

  /// Sends one frame, and waits while there is no room. The payload must stay valid until then.
  virtual awaitable<void> send(std::uint8_t kind, bytes_view payload, std::uint8_t flags = frame_flag::none) = 0;
  /// Sends one frame whose payload is the concatenation of `parts`.
  virtual awaitable<void> send(std::uint8_t kind, std::span<const bytes_view> parts,
                               std::uint8_t flags = frame_flag::none) = 0;
  /// Sends a copy of `parts` as one frame, without waiting. @return false if it cannot be queued now.
  virtual bool try_send(std::uint8_t kind, std::span<const bytes_view> parts,
                        std::uint8_t flags = frame_flag::none) = 0;
  /// Like the other try_send(), for a payload in one piece.
  bool try_send(std::uint8_t kind, bytes_view payload, std::uint8_t flags = frame_flag::none) {
    return try_send(kind, std::span<const bytes_view>(&payload, 1), flags);
  }
  /// Waits for the next frame. Its payload is valid until the next receive().
  virtual awaitable<frame_view> receive() = 0;
  /// May be null.
  [[nodiscard]] virtual buffer_donor* read_buffer() noexcept { return nullptr; }
  /// When a long frame last made progress; see basic_channel::flowed_at(). The default reports none.
  [[nodiscard]] virtual time_point flowed_at() const noexcept { return {}; }
  /// Closes at once. Pending operations fail with errc::closed.
  virtual void abort() noexcept = 0;
  /// The identity that the other side gave in its handshake.
  [[nodiscard]] virtual const peer_info& peer() const noexcept = 0;
};

/// A basic_channel as an any_channel. @tparam Channel  a reference type if the adaptor does not own the channel.
template <class Channel>
class channel_adaptor final : public any_channel {
 public:
  /// `carrier` must have completed its handshake.
  explicit channel_adaptor(Channel carrier) : channel_(std::forward<Channel>(carrier)) {}

  using any_channel::try_send;
  awaitable<void> send(std::uint8_t kind, bytes_view payload, std::uint8_t flags) override {
    return channel_.send(kind, 0, payload, flags);
  }
  awaitable<void> send(std::uint8_t kind, std::span<const bytes_view> parts, std::uint8_t flags) override {
    return channel_.send(kind, 0, parts, flags);
  }
  bool try_send(std::uint8_t kind, std::span<const bytes_view> parts, std::uint8_t flags) override {
    return channel_.try_send(kind, 0, parts, flags);
  }
  awaitable<frame_view> receive() override { return channel_.receive(); }
  [[nodiscard]] buffer_donor* read_buffer() noexcept override { return channel_.read_buffer(); }
  [[nodiscard]] time_point flowed_at() const noexcept override { return channel_.flowed_at(); }
  void abort() noexcept override { channel_.abort(); }
  [[nodiscard]] const peer_info& peer() const noexcept override { return channel_.peer(); }

 private:
  Channel channel_;
};

}  // namespace lockstep
