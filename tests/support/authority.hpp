// Certificates for tests, made by the openssl program.
#pragma once

#include "temporary_directory.hpp"

#include <cstdlib>
#include <fstream>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep::test {

/// Signs certificates. The destructor removes their files.
class authority {
 public:
  explicit authority(const std::string& name = "authority") {
    openssl("req -x509 " + new_key + " -days 30 -subj /CN=" + name + " -keyout " + path("ca.key") + " -out " +
            path("ca.pem"));
  }

  /// Makes NAME.pem and NAME.key. `extensions` are lines of OpenSSL's configuration.
  void sign(const std::string& name, const std::string& extensions = {}) {
    std::ofstream(path("extensions")) << extensions;
    openssl("req " + new_key + " -subj /CN=" + name + " -keyout " + path(name + ".key") + " -out " +
            path(name + ".csr"));
    openssl("x509 -req -days 30 -in " + path(name + ".csr") + " -CA " + path("ca.pem") + " -CAkey " + path("ca.key") +
            " -CAcreateserial -out " + path(name + ".pem") +
            (extensions.empty() ? "" : " -extfile " + path("extensions")));
  }

  /// Signs a certificate for `name`, and returns the flags that use it.
  [[nodiscard]] std::vector<std::string> flags(const std::string& name) {
    sign(name);
    return {"--tls-cert", path(name + ".pem"), "--tls-key", path(name + ".key"), "--tls-ca", path("ca.pem")};
  }

  [[nodiscard]] std::string path(const std::string& file) const { return directory_.file(file); }

  static void openssl(const std::string& arguments) {
    const std::string command = "openssl " + arguments + " 2>/dev/null";
    if (std::system(command.c_str()) != 0) throw std::runtime_error(command);
  }

 private:
  const std::string new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
  temporary_directory directory_;
};

}  // namespace lockstep::test
