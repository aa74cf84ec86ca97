#include "kit/encryption.hpp"

#include <memory>
#include <string>

#include <spdlog/spdlog.h>
#include <lockstep/tls.hpp>

namespace lockstep::examples {
namespace {

struct tls_flags {
  std::string certificate;
  std::string key;
  std::string authority;
};

// A program has one identity.
std::shared_ptr<tls::certificates>& certificates() {
  static std::shared_ptr<tls::certificates> all;
  return all;
}

void load(const tls_flags& from) {
  try {
    certificates() = tls::load_certificates(from.certificate, from.key, from.authority);
  } catch (const std::exception& error) {
    throw usage_error(error.what());
  }
  if (!certificates()) return;
  certificates()->on_trouble = [](const std::string& trouble) {
    if (trouble.empty())
      spdlog::info("renewed certificates are in use");
    else
      spdlog::warn("{}", trouble);
  };
}

void add_flags(CLI::App& to, tls_flags& given) {
  const auto add = [&to](const char* name, std::string& into, const char* variable, const char* what) {
    add_path(to, name, into, what)->envname(variable)->group("Encryption");
  };
  add("--tls-cert", given.certificate, "LOCKSTEP_TLS_CERT", "PEM file with this program's certificate");
  add("--tls-key", given.key, "LOCKSTEP_TLS_KEY", "PEM file with its key");
  add("--tls-ca", given.authority, "LOCKSTEP_TLS_CA", "PEM file with the authority that signs all certificates");
}

}  // namespace

void add_tls_flags(program& to) {
  const auto given = std::make_shared<tls_flags>();
  add_flags(to.root(), *given);
  to.prepare([given] { load(*given); });
}

real::env_options network_options() {
  real::env_options made;
  made.encryption = certificates();
  return made;
}

}  // namespace lockstep::examples
