// vitals: the free disk space and the certificate's expiry, for a server's metrics.
#pragma once

#include "lockstep/env/env.hpp"

#include <optional>
#include <string>
#include <string_view>

namespace lockstep {

/// The free disk space and the certificate's expiry, for a server's metrics.
/// Plain data. A field is empty if the environment cannot tell, or has no certificate.
struct vitals {
  std::optional<std::uint64_t> free_bytes;
  std::optional<std::chrono::sys_seconds> certificate_expiry;
};

/// It takes renewed certificates into use, so call it on the thread that opens the connections.
/// @param directory  any on the disk in question.
template <environment Env>
vitals vitals_of([[maybe_unused]] Env& env, [[maybe_unused]] const std::string& directory) {
  vitals now;
  if constexpr (requires { env.free_space(directory); }) now.free_bytes = env.free_space(directory);
  if constexpr (requires { env.encrypted_by(); }) {
    if (env.encrypted_by()) now.certificate_expiry = env.encrypted_by()->expiry();
  }
  return now;
}

/// Why a server in this environment gets no new connections. Empty: it can.
template <environment Env>
std::string certificate_trouble([[maybe_unused]] Env& env) {
  bool has_expired = false;
  if constexpr (requires { env.encrypted_by(); }) has_expired = env.encrypted_by() && env.encrypted_by()->has_expired();
  if constexpr (requires { env.certificate_has_expired(); })
    has_expired = env.certificate_has_expired().value_or(false);
  return has_expired ? "the certificate of this node has expired" : "";
}

/// Returns lockstep_disk_free_bytes and lockstep_certificate_expiry_seconds in Prometheus' text format.
/// @param labels  with their braces, or empty.
inline std::string metrics_text(const vitals& values, std::string_view labels = {}) {
  std::string text;
  const auto gauge = [&](std::string_view name, std::string_view help, const std::string& value) {
    text.append("# HELP ").append(name).append(" ").append(help).append("\n# TYPE ").append(name).append(" gauge\n");
    text.append(name).append(labels).append(" ").append(value).append("\n");
  };
  if (values.free_bytes) {
    gauge("lockstep_disk_free_bytes", "The free space on the disk of this node's data.",
          std::to_string(*values.free_bytes));
  }
  if (values.certificate_expiry) {
    gauge("lockstep_certificate_expiry_seconds", "When the certificate in use expires, in seconds since 1970.",
          std::to_string(values.certificate_expiry->time_since_epoch().count()));
  }
  return text;
}

}  // namespace lockstep
