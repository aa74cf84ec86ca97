// tls: encrypts and authenticates all connections of a real::env.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/detail/os/files.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/tls/detail/connection.hpp"
#include "lockstep/tls/detail/x509.hpp"

#include <sys/stat.h>
#include LOCKSTEP_ASIO(asio/ssl/context.hpp)

#include <array>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::tls {

/// Encrypts and authenticates all connections of a real::env.
///
/// @code
/// real::env_options options;
/// options.encryption = std::make_shared<tls::certificates>("node-1.pem", "node-1.key", "ca.pem");
/// real::env env(io.get_executor(), options);    // or run(options, work)
/// @endcode
///
/// In a program that includes this header in any of its files, run(argc, argv, work) takes `--tls-cert`, `--tls-key`
/// and `--tls-ca` by itself (lockstep/run.hpp).
///
/// Both sides present a certificate signed by the same authority (TLS 1.3); a peer without one is refused. A member's
/// certificate names its node: node 2 has "node-2" as its common name or as a DNS name. A peer that claims another
/// node's id is refused. Clients have no node id and may have any name.
///
/// Renewed files take effect with the next connection, if peers would accept them for the same node. Otherwise the
/// previous ones stay in use, trouble() gives the reason, and later connections try again. A slow handshake delays only
/// its own connection.
///
/// Limits: certificates do not separate two groups that share an authority. Only the cluster name does (see
/// channel_options::cluster), and a node's certificate is also valid for the same id in the other group.
///
/// Needs OpenSSL 1.1.1 or newer: link with the CMake target lockstep::tls, or with -lssl -lcrypto.
///
/// One object may serve several environments on one thread.
class certificates final : public real::encryption {
 public:
  /// Loads three PEM files.
  /// @param certificate  this program's certificate, followed by any intermediate certificates.
  /// @param key  its private key.
  /// @param authority  the certificates of the authorities, root or intermediate, that sign the peers' certificates.
  /// @throws system_error that names the file that cannot be used.
  certificates(std::string certificate, std::string key, std::string authority)
      : certificate_(std::move(certificate)),
        key_(std::move(key)),
        authority_(std::move(authority)),
        seen_(stat_files()),
        context_(read(occasion::start)),
        expiry_(detail::expiry_of(context_->native_handle())) {}

  std::shared_ptr<real::encrypted_socket> begin(real::detail::generic_socket socket, side role) override {
    return std::make_shared<detail::connection>(std::move(socket), context(), role);
  }

  /// Returns the context for the current files, for use with another library. Call it again for each connection.
  std::shared_ptr<asio::ssl::context> context() {
    renew();
    return context_;
  }

  [[nodiscard]] std::optional<std::chrono::sys_seconds> expiry() override {
    renew();
    return std::chrono::sys_seconds(std::chrono::seconds(expiry_));
  }
  [[nodiscard]] bool has_expired() const noexcept override { return expiry_ <= std::time(nullptr); }

  /// Returns why the renewed files are not in use; empty if they are, or if nothing was renewed.
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }
  /// Is called whenever trouble() changes, including to empty.
  std::function<void(const std::string&)> on_trouble;

 private:
  using clock = std::chrono::steady_clock;
  using versions = std::array<std::array<std::int64_t, 3>, 3>;  // of each file
  enum class occasion : std::uint8_t { start, renewal };

  /// Time alone can end the trouble, as for a certificate that is not valid yet.
  static constexpr std::chrono::seconds retry_pause{1};

  [[nodiscard]] versions stat_files() const {
    const auto version_of = [](const std::string& file) -> versions::value_type {
      struct stat status {};
      if (::stat(file.c_str(), &status) != 0) return {};
      // Unlike the time of modification, this one also follows chmod and chown, and `cp -p` cannot keep it.
      const timespec changed = lockstep::detail::os::changed_at(status);
      return {changed.tv_sec * 1'000'000'000 + changed.tv_nsec, static_cast<std::int64_t>(status.st_ino),
              status.st_size};
    };
    return {version_of(certificate_), version_of(key_), version_of(authority_)};
  }

  void renew() {
    const versions now = stat_files();
    if (now == seen_ && (trouble_.empty() || clock::now() < retry_at_)) return;
    seen_ = now;
    retry_at_ = clock::now() + retry_pause;
    std::string trouble = try_renewal();
    if (!trouble.empty()) trouble += "; the last certificate stays in use";
    if (std::exchange(trouble_, trouble) != trouble && on_trouble) on_trouble(trouble_);
  }

  /// @return why the files are not taken; empty if they are.
  std::string try_renewal() try {
    for (const std::string* const each : {&certificate_, &key_, &authority_}) {
      struct stat status {};
      const bool may_block = ::stat(each->c_str(), &status) == 0 && !S_ISREG(status.st_mode);
      if (may_block) return "cannot use " + *each + ": it is not a regular file";
    }
    std::shared_ptr<asio::ssl::context> renewed = read(occasion::renewal);
    const std::string objection = detail::objection_to(renewed->native_handle(), context_->native_handle());
    if (!objection.empty()) return "cannot use " + certificate_ + " with " + authority_ + ": " + objection;
    context_ = std::move(renewed);
    expiry_ = detail::expiry_of(context_->native_handle());
    return {};
  } catch (const system_error& error) {
    return error.what();
  }

  [[nodiscard]] std::shared_ptr<asio::ssl::context> read(occasion when) const {
    auto made = std::make_shared<asio::ssl::context>(asio::ssl::context::tls);
    SSL_CTX* const native = made->native_handle();
    const auto check = [](const error_code& ec, const std::string& file) {
      if (ec) throw system_error(ec, "cannot use " + file);
    };
    const auto wants_pass_phrase = std::make_shared<bool>(false);
    if (when == occasion::renewal) {  // OpenSSL would wait for an answer on the terminal
      made->set_password_callback([wants_pass_phrase](std::size_t, asio::ssl::context::password_purpose) {
        *wants_pass_phrase = true;
        return std::string();
      });
    }
    error_code ec;
    check(made->use_certificate_chain_file(certificate_, ec), certificate_);
    ec = made->use_private_key_file(key_, asio::ssl::context::pem, ec);
    ::ERR_clear_error();
    check(ec, *wants_pass_phrase ? key_ + ", which has a pass phrase" : key_);
    if (::SSL_CTX_check_private_key(native) != 1) {
      ::ERR_clear_error();
      check(generic_error(std::errc::invalid_argument), key_ + ", which is not the key of " + certificate_);
    }
    check(made->load_verify_file(authority_, ec), authority_);
    // An intermediate authority is trusted without its root, which would also admit its siblings.
    ::X509_STORE_set_flags(::SSL_CTX_get_cert_store(native), X509_V_FLAG_PARTIAL_CHAIN);
    ::X509_STORE_set_get_issuer(::SSL_CTX_get_cert_store(native), &detail::find_issuer);
    made->set_verify_mode(asio::ssl::verify_peer | asio::ssl::verify_fail_if_no_peer_cert);
    ::SSL_CTX_set_min_proto_version(native, TLS1_3_VERSION);
    ::SSL_CTX_set_num_tickets(native, 0);  // a resumed session would skip the check of the peer's certificate
    return made;
  }

  const std::string certificate_;
  const std::string key_;
  const std::string authority_;
  versions seen_;
  clock::time_point retry_at_;
  std::shared_ptr<asio::ssl::context> context_;
  std::atomic<std::time_t> expiry_;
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
