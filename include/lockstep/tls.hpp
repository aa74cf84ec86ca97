// tls: encrypts and authenticates all connections of a real::env.
//
// @code
//   real::env_options options;
//   options.encryption = std::make_shared<tls::certificates>("node-1.pem", "node-1.key", "ca.pem");
//   real::env env(io.get_executor(), options);    // or run(options, work)
// @endcode
//
// In a program that includes this header in any of its files, run(argc, argv, work) takes --tls-cert, --tls-key and
// --tls-ca by itself (lockstep/run.hpp).
//
// Both sides present a certificate signed by the same authority (TLS 1.3); a peer without one is refused. A member's
// certificate names its node: node 2 has "node-2" as its common name or as a DNS name. A peer that claims another
// node's id is refused. Clients have no node id and may have any name.
//
// Renewed files take effect with the next connection. If they are unusable, the previous ones stay in use and trouble()
// gives the reason. A slow handshake delays only its own connection.
//
// Limits: certificates do not separate two groups that share an authority. Only the cluster name does (see
// channel_options::cluster), and a node's certificate is also valid for the same id in the other group.
//
// Needs OpenSSL 1.1.1 or newer: link with the CMake target lockstep::tls, or with -lssl -lcrypto.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/env/real.hpp"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>
#include <asio/post.hpp>
#include <asio/ssl/context.hpp>
#include <asio/ssl/error.hpp>
#include <asio/ssl/stream.hpp>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace lockstep::tls {

/// Returns the name that a member's certificate must have.
inline std::string name_of_node(node_id id) { return "node-" + std::to_string(id); }

namespace detail {

/// The error category of OpenSSL's reasons to refuse a certificate (X509_V_ERR_…).
class refused_certificate final : public std::error_category {
 public:
  [[nodiscard]] const char* name() const noexcept override { return "certificate"; }
  [[nodiscard]] std::string message(int reason) const override {
    return std::string("its certificate is refused: ") + ::X509_verify_cert_error_string(reason);
  }
  static std::error_code because_of(long reason) noexcept {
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
    when_ready([this, done](std::error_code failed) { complete(done, failed); });
  }
  void read_some(asio::mutable_buffer into, completion done) override {
    when_ready([this, into, done = std::move(done)](std::error_code failed) {
      if (failed) return complete(done, failed);
      stream_.async_read_some(asio::mutable_buffer(into),
                              [self = shared_from_this(), done](std::error_code ec, std::size_t count) {
                                // Report eof as a plain socket does. The frame layer detects truncated data.
                                done(ec == asio::ssl::error::stream_truncated ? asio::error::eof : ec, count);
                              });
    });
  }
  void write_some(asio::const_buffer from, completion done) override {
    when_ready([this, from, done = std::move(done)](std::error_code failed) {
      if (failed) return complete(done, failed);
      stream_.async_write_some(
          asio::const_buffer(from),
          [self = shared_from_this(), done](std::error_code ec, std::size_t count) { done(ec, count); });
    });
  }

  [[nodiscard]] socket_type& socket() noexcept override { return stream_.next_layer(); }
  [[nodiscard]] std::string certified_name() const override {
    const certificate shown = shown_by_peer();
    std::array<char, 256> name{};
    if (shown)
      ::X509_NAME_get_text_by_NID(::X509_get_subject_name(shown.get()), NID_commonName, name.data(), name.size());
    return name.data();
  }
  [[nodiscard]] bool is_certified(node_id id) const override {
    const certificate shown = shown_by_peer();
    const std::string name = name_of_node(id);
    return shown &&
           ::X509_check_host(shown.get(), name.data(), name.size(), X509_CHECK_FLAG_NO_WILDCARDS, nullptr) == 1;
  }

 private:
  using certificate = std::unique_ptr<X509, void (*)(X509*)>;
  using waiter = std::function<void(std::error_code)>;

  // Posts the completion, so that it never runs inside the initiating call.
  void complete(const completion& done, std::error_code ec) {
    asio::post(stream_.get_executor(), [done, ec] { done(ec, 0); });
  }

  [[nodiscard]] certificate shown_by_peer() const {
    SSL* const of = const_cast<asio::ssl::stream<socket_type>&>(stream_).native_handle();
    return certificate(::SSL_get_peer_certificate(of), &::X509_free);
  }

  /// Calls `then` with the result of the handshake. The first call starts the handshake.
  void when_ready(waiter then) {
    if (state_ == state::ready) return then(failure_);
    waiting_.push_back(std::move(then));
    if (std::exchange(state_, state::shaking_hands) == state::shaking_hands) return;
    stream_.async_handshake(side_, [self = shared_from_this()](std::error_code ec) {
      // Prefer the verification result: OpenSSL's first error is often a low-level arithmetic one.
      const long refused = ::SSL_get_verify_result(self->stream_.native_handle());
      if (ec && refused != X509_V_OK) ec = refused_certificate::because_of(refused);
      self->state_ = state::ready;
      self->failure_ = ec;
      for (const waiter& each : std::exchange(self->waiting_, {})) each(ec);
    });
  }

  enum class state : std::uint8_t { fresh, shaking_hands, ready };

  const std::shared_ptr<asio::ssl::context> context_;
  const asio::ssl::stream_base::handshake_type side_;
  asio::ssl::stream<socket_type> stream_;
  state state_ = state::fresh;
  std::error_code failure_;  // the handshake's error
  std::vector<waiter> waiting_;
};

}  // namespace detail

/// See the top of this file. One object may serve several environments on one thread.
class certificates final : public real::encryption {
 public:
  /// Loads three PEM files.
  /// @param certificate  this program's certificate, followed by any intermediate certificates.
  /// @param key  its private key.
  /// @param authority  the certificate of the authority that signs the peers' certificates.
  /// @throws system_error that names the file that cannot be used.
  certificates(std::string certificate, std::string key, std::string authority)
      : certificate_(std::move(certificate)),
        key_(std::move(key)),
        authority_(std::move(authority)),
        seen_(stat_files()),
        context_(read()) {}

  std::shared_ptr<real::encrypted_socket> begin(real::detail::generic_socket over, side as) override {
    return std::make_shared<detail::connection>(std::move(over), context(), as);
  }

  /// Returns the context for the current files, for use with another library. Call it again for each connection.
  std::shared_ptr<asio::ssl::context> context() {
    renew();
    return context_;
  }

  /// Returns why the renewed files are not in use; empty if they are, or if nothing was renewed.
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }
  /// Is called whenever trouble() changes, including to empty.
  std::function<void(const std::string&)> on_trouble;

 private:
  using versions = std::array<std::int64_t, 6>;  // time and inode of each file

  [[nodiscard]] versions stat_files() const {
    versions found{};
    std::size_t i = 0;
    for (const std::string* const each : {&certificate_, &key_, &authority_}) {
      struct stat status {};
      if (::stat(each->c_str(), &status) == 0) {
        found[i] = status.st_mtim.tv_sec * 1'000'000'000 + status.st_mtim.tv_nsec;
        found[i + 1] = static_cast<std::int64_t>(status.st_ino);
      }
      i += 2;
    }
    return found;
  }

  void renew() {
    const versions now = stat_files();
    if (now == seen_) return;
    seen_ = now;
    std::string trouble;
    try {
      context_ = read();
    } catch (const std::system_error& error) {
      trouble = std::string(error.what()) + "; the last certificate stays in use";
    }
    if (std::exchange(trouble_, trouble) != trouble && on_trouble) on_trouble(trouble_);
  }

  [[nodiscard]] std::shared_ptr<asio::ssl::context> read() const {
    auto made = std::make_shared<asio::ssl::context>(asio::ssl::context::tls);
    const auto check = [](const std::error_code& ec, const std::string& file) {
      if (ec) throw std::system_error(ec, "cannot use " + file);
    };
    ::SSL_CTX_set_min_proto_version(made->native_handle(), TLS1_3_VERSION);
    std::error_code ec;
    check(made->use_certificate_chain_file(certificate_, ec), certificate_);
    check(made->use_private_key_file(key_, asio::ssl::context::pem, ec), key_);
    if (::SSL_CTX_check_private_key(made->native_handle()) != 1) {
      ::ERR_clear_error();
      check(std::make_error_code(std::errc::invalid_argument), key_ + ", which is not the key of " + certificate_);
    }
    check(made->load_verify_file(authority_, ec), authority_);
    made->set_verify_mode(asio::ssl::verify_peer | asio::ssl::verify_fail_if_no_peer_cert);
    return made;
  }

  const std::string certificate_;
  const std::string key_;
  const std::string authority_;
  versions seen_;
  std::shared_ptr<asio::ssl::context> context_;
  std::string trouble_;
};

/// Loads the files that `--tls-cert`, `--tls-key` and `--tls-ca` name.
/// @return null if all are empty.
/// @throws invalid_argument if only some are empty; system_error if a file cannot be used.
inline std::shared_ptr<certificates> load_certificates(const std::string& certificate, const std::string& key,
                                                       const std::string& authority) {
  if (certificate.empty() && key.empty() && authority.empty()) return nullptr;
  if (certificate.empty() || key.empty() || authority.empty()) {
    throw std::invalid_argument("--tls-cert, --tls-key and --tls-ca belong together: one is missing");
  }
  return std::make_shared<certificates>(certificate, key, authority);
}

/// Removes `--tls-cert FILE`, `--tls-key FILE` and `--tls-ca FILE` from `arguments`, and calls load_certificates().
/// Missing flags default to the variables LOCKSTEP_TLS_CERT, LOCKSTEP_TLS_KEY and LOCKSTEP_TLS_CA.
inline std::shared_ptr<certificates> take_certificates(std::vector<std::string>& arguments) {
  const auto take = [&arguments](const std::string& flag, const char* variable) {
    std::string found;
    if (const char* const set = std::getenv(variable)) found = set;
    for (std::size_t i = 0; i < arguments.size();) {
      const std::string& each = arguments[i];
      const bool has_value = each.starts_with(flag + "=");
      if (each != flag && !has_value) {
        ++i;
        continue;
      }
      found = has_value ? each.substr(flag.size() + 1) : i + 1 < arguments.size() ? arguments[i + 1] : "";
      if (found.empty()) throw std::invalid_argument(flag + " needs a file");
      const auto at = arguments.begin() + static_cast<std::ptrdiff_t>(i);
      arguments.erase(at, at + (has_value ? 1 : 2));
    }
    return found;
  };
  const std::string certificate = take("--tls-cert", "LOCKSTEP_TLS_CERT");
  const std::string key = take("--tls-key", "LOCKSTEP_TLS_KEY");
  const std::string authority = take("--tls-ca", "LOCKSTEP_TLS_CA");
  return load_certificates(certificate, key, authority);
}

namespace detail {
inline std::shared_ptr<real::encryption> encryption_of_run(std::vector<std::string>& arguments) {
  std::shared_ptr<certificates> made = take_certificates(arguments);
  if (made) {
    made->on_trouble = [](const std::string& trouble) {
      std::fprintf(stderr, "%s\n", trouble.empty() ? "renewed certificates are in use" : trouble.c_str());
    };
  }
  return made;
}
inline const bool run_takes_flags = (real::detail::take_encryption = &encryption_of_run) != nullptr;
}  // namespace detail

}  // namespace lockstep::tls
