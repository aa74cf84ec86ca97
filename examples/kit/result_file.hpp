// An output file that is written in pieces and replaced atomically.
#pragma once

#include <string>
#include <string_view>

namespace lockstep::examples {

/// The destination of a result; "-" is standard output. finish() replaces a regular file atomically, and until then the
/// old file is unchanged. Other files, such as pipes, are written directly.
class result_file {
 public:
  /// @throws exit_error{usage}: it cannot be written.
  explicit result_file(std::string path);
  result_file(const result_file&) = delete;
  /// Removes an unfinished file.
  ~result_file();

  /// @throws exit_error{failure}
  void write(std::string_view bytes);
  /// Syncs the file and gives it its final name. @throws exit_error{failure}
  void finish();

 private:
  [[noreturn]] void fail(int error) const;

  std::string path_;
  std::string unfinished_;  // the temporary name until finish(), if any
  int fd_ = -1;             // -1: standard output
};

}  // namespace lockstep::examples
