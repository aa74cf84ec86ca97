// One connection of lockstep/tls.hpp.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/env/encryption.hpp"
#include "lockstep/tls/detail/x509.hpp"

#include LOCKSTEP_ASIO(asio/bind_cancellation_slot.hpp)
#include LOCKSTEP_ASIO(asio/cancellation_signal.hpp)
#include LOCKSTEP_ASIO(asio/post.hpp)
#include LOCKSTEP_ASIO(asio/ssl/context.hpp)
#include LOCKSTEP_ASIO(asio/ssl/error.hpp)
#include LOCKSTEP_ASIO(asio/ssl/stream.hpp)

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::tls::detail {

/// The error category of OpenSSL's reasons to refuse a certificate (X509_V_ERR_…).
class refused_certificate final : public error_category {
 public:
  [[nodiscard]] const char* name() const noexcept override { return "certificate"; }
  [[nodiscard]] std::string message(int reason) const override {
    return std::string("its certificate is refused: ") + ::X509_verify_cert_error_string(reason);
  }
  LOCKSTEP_PROCESS_WIDE static error_code because_of(long reason) noexcept {
    static const refused_certificate all;
    return {static_cast<int>(reason), all};
  }
};

/// See real::encrypted_socket.
class connection final : public real::encrypted_socket, public std::enable_shared_from_this<connection> {
 public:
  using socket_type = real::detail::generic_socket;

  connection(socket_type over, std::shared_ptr<asio::ssl::context> with, real::encryption::side as)
      : context_(std::move(with)),
        side_(as == real::encryption::side::client ? asio::ssl::stream_base::client : asio::ssl::stream_base::server),
        stream_(std::move(over), *context_) {}

  void shake_hands(completion done) override {
    when_ready(operation::handshake, [this, done](error_code failed) { complete(done, failed); });
  }
  void read_some(asio::mutable_buffer into, completion done) override {
    when_ready(operation::read, [this, into, done = std::move(done)](error_code failed) {
      if (failed) return complete(done, failed);
      auto then = [self = shared_from_this(), done](error_code ec, std::size_t count) {
        // Report eof as a plain socket does. The frame layer detects truncated data.
        done(ec == asio::ssl::error::stream_truncated ? asio::error::eof : ec, count);
      };
      stream_.async_read_some(asio::mutable_buffer(into),
                              asio::bind_cancellation_slot(stop_read_.slot(), std::move(then)));
    });
  }
  void write_some(asio::const_buffer from, completion done) override {
    when_ready(operation::write, [this, from, done = std::move(done)](error_code failed) {
      if (failed) return complete(done, failed);
      auto then = [self = shared_from_this(), done](error_code ec, std::size_t count) { done(ec, count); };
      stream_.async_write_some(asio::const_buffer(from),
                               asio::bind_cancellation_slot(stop_write_.slot(), std::move(then)));
    });
  }

  void cancel(operation which) override {
    if (state_ == state::ready) {
      if (which == operation::read) lockstep::detail::emit_cancellation(stop_read_);
      if (which == operation::write) lockstep::detail::emit_cancellation(stop_write_);
    } else if (waiting_.size() == 1) {
      encrypted_socket::cancel(which);  // no other operation needs the handshake
    } else {
      const auto found =
          std::find_if(waiting_.begin(), waiting_.end(), [&](auto& each) { return each.first == which; });
      if (found == waiting_.end()) return;
      found->second(asio::error::operation_aborted);
      waiting_.erase(found);
    }
  }

  [[nodiscard]] socket_type& socket() noexcept override { return stream_.next_layer(); }
  [[nodiscard]] std::string certified_name() const override {
    const certificate shown = shown_by_peer();
    const std::vector<std::string> names = shown ? names_in(shown.get()) : std::vector<std::string>();
    return names.empty() ? std::string() : names.front();
  }
  [[nodiscard]] bool is_certified(node_id id) const override {
    const certificate shown = shown_by_peer();
    return shown && nodes_in(shown.get()).contains(id);
  }
  [[nodiscard]] bool is_certified_as_node() const override {
    const certificate shown = shown_by_peer();
    return shown && !nodes_in(shown.get()).empty();
  }

 private:
  using certificate = std::unique_ptr<X509, void (*)(X509*)>;
  using waiter = std::function<void(error_code)>;

  // Posts the completion, so that it never runs inside the initiating call.
  void complete(const completion& done, error_code ec) {
    asio::post(stream_.get_executor(), [done, ec] { done(ec, 0); });
  }

  [[nodiscard]] certificate shown_by_peer() const {
    SSL* const of = const_cast<asio::ssl::stream<socket_type>&>(stream_).native_handle();
    return certificate(::SSL_get_peer_certificate(of), &::X509_free);
  }

  /// Calls `then` with the result of the handshake. The first call starts the handshake.
  void when_ready(operation which, waiter then) {
    if (state_ == state::ready) return then(failure_);
    waiting_.emplace_back(which, std::move(then));
    if (std::exchange(state_, state::shaking_hands) == state::shaking_hands) return;
    stream_.async_handshake(side_, [self = shared_from_this()](error_code ec) {
      // Prefer the verification result: OpenSSL's first error is often a low-level arithmetic one.
      const long refused = ::SSL_get_verify_result(self->stream_.native_handle());
      if (ec && refused != X509_V_OK) ec = refused_certificate::because_of(refused);
      self->state_ = state::ready;
      self->failure_ = ec;
      for (const auto& each : std::exchange(self->waiting_, {})) each.second(ec);
    });
  }

  enum class state : std::uint8_t { fresh, shaking_hands, ready };

  const std::shared_ptr<asio::ssl::context> context_;
  const asio::ssl::stream_base::handshake_type side_;
  asio::cancellation_signal stop_read_;
  asio::cancellation_signal stop_write_;
  asio::ssl::stream<socket_type> stream_;
  state state_ = state::fresh;
  error_code failure_;  // the handshake's error
  std::vector<std::pair<operation, waiter>> waiting_;
};

}  // namespace lockstep::tls::detail
