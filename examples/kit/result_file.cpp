#include "kit/result_file.hpp"

#include "kit/exit_codes.hpp"
#include "kit/output.hpp"

#include <fmt/format.h>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <system_error>
#include <utility>

namespace lockstep::examples {

namespace {

std::string errno_text(int error) { return describe(std::error_code(error, std::generic_category())); }

}  // namespace

result_file::result_file(std::string path) : path_(std::move(path)) {
  if (path_ == "-") return;
  std::error_code missing;
  const std::filesystem::path found = std::filesystem::canonical(path_, missing);  // keeps a symlink intact
  if (!missing) path_ = found.string();
  const bool is_special = !missing && !std::filesystem::is_regular_file(found);
  if (!is_special) unfinished_ = fmt::format("{}.{}.part", path_, ::getpid());
  const std::string& opened = is_special ? path_ : unfinished_;
  fd_ = ::open(opened.c_str(), O_WRONLY | O_CLOEXEC | (is_special ? 0 : O_CREAT | O_TRUNC), 0666);
  if (fd_ < 0) {
    unfinished_.clear();
    throw usage_error(fmt::format("--file: cannot write {}: {}", path_, errno_text(errno)));
  }
  struct stat before {};
  if (!is_special && ::stat(path_.c_str(), &before) == 0) (void)!::fchmod(fd_, before.st_mode & 07777);
}

result_file::~result_file() {
  if (fd_ >= 0) ::close(fd_);
  if (!unfinished_.empty()) ::unlink(unfinished_.c_str());
}

void result_file::fail(int error) const {
  throw exit_error(exit_code::failure, fmt::format("cannot write {}: {}", path_, errno_text(error)));
}

void result_file::write(std::string_view bytes) {
  if (fd_ < 0) return write_out(bytes);
  while (!bytes.empty()) {
    const ssize_t count = ::write(fd_, bytes.data(), bytes.size());
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) fail(errno);
    bytes.remove_prefix(static_cast<std::size_t>(count));
  }
}

void result_file::finish() {
  if (fd_ < 0) return flush_out();
  const bool is_file = !unfinished_.empty();
  if (is_file && ::fsync(fd_) != 0) fail(errno);
  if (::close(std::exchange(fd_, -1)) != 0) fail(errno);
  if (is_file && std::rename(unfinished_.c_str(), path_.c_str()) != 0) fail(errno);
  unfinished_.clear();
}

}  // namespace lockstep::examples
