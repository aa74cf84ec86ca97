// A temporary directory for one test's files.
#pragma once

#include <stdlib.h>

#include <cerrno>
#include <filesystem>
#include <string>

namespace lockstep::test {

/// Is created under TMPDIR, or the system's default. The destructor removes it with its contents.
class temporary_directory {
 public:
  temporary_directory() : path_((std::filesystem::temp_directory_path() / "lockstep-XXXXXX").string()) {
    if (!::mkdtemp(path_.data())) throw system_error(os_error(errno), "mkdtemp " + path_);
  }
  temporary_directory(const temporary_directory&) = delete;
  temporary_directory& operator=(const temporary_directory&) = delete;
  ~temporary_directory() {
    error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }

  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  [[nodiscard]] std::string file(const std::string& name) const { return path_ + "/" + name; }

 private:
  std::string path_;
};

}  // namespace lockstep::test
