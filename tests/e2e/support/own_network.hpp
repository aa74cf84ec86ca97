// A network namespace that has only a loopback interface, and a hosts file of its own.
#pragma once

#include "support/process.hpp"

#include <fstream>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::e2e {

class own_network {
 public:
  own_network() {
    name("localhost");
    const std::string setup = "PATH=$PATH:/usr/sbin:/sbin; ip link set lo up; mount --bind \"$0\" /etc/hosts";
    if (run({"unshare", "-rnm", "sh", "-ec", setup, dir_ / "hosts"}).code != 0) return;
    holder_.emplace(std::vector<std::string>{"unshare", "-rnm", "sh", "-ec", setup + "; echo up; exec sleep infinity",
                                             dir_ / "hosts"});
    (void)holder_->out().wait_for("up");
  }

  /// False if this system does not allow namespaces, or lacks `ip`.
  [[nodiscard]] bool exists() const { return holder_.has_value(); }
  /// These names, separated by spaces, resolve from now on.
  void name(const std::string& hosts) const {
    std::ofstream(dir_ / "hosts", std::ios::app) << "127.0.0.1 " << hosts << "\n";
  }
  /// Wraps a command, so that it runs in this network.
  [[nodiscard]] std::vector<std::string> inside(std::vector<std::string> argv) const {
    argv.insert(argv.begin(),
                {"nsenter", "-t", std::to_string(holder_->pid()), "-U", "-n", "-m", "--preserve-credentials"});
    return argv;
  }

 private:
  const temp_dir dir_;
  std::optional<process> holder_;
};

}  // namespace lockstep::e2e
