// Changes the working directory for a scope.
#pragma once

#include <filesystem>

namespace lockstep::test {

class working_directory {
 public:
  explicit working_directory(const std::filesystem::path& at) { std::filesystem::current_path(at); }
  working_directory(const working_directory&) = delete;
  working_directory& operator=(const working_directory&) = delete;
  ~working_directory() {
    error_code ignored;
    std::filesystem::current_path(before_, ignored);
  }

 private:
  std::filesystem::path before_ = std::filesystem::current_path();
};

}  // namespace lockstep::test
