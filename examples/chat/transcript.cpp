#include "chat/transcript.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cassert>
#include <cerrno>
#include <utility>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace lockstep::chat {
namespace {

std::error_code last_error() { return {errno, std::generic_category()}; }

}  // namespace

transcript::transcript(std::string path) : path_(std::move(path)) {
  if (const std::error_code ec = open(0)) fail("open", ec);
  try {
    scan();
  } catch (...) {
    ::close(file_);
    throw;
  }
}

transcript::~transcript() {
  if (file_ >= 0) ::close(file_);
}

std::error_code transcript::open(int flags) {
  if (file_ >= 0) ::close(file_);
  // O_APPEND avoids a gap of zeros if another process empties the file.
  file_ = ::open(path_.c_str(), O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC | flags, 0644);
  return file_ < 0 ? last_error() : std::error_code();
}

void transcript::fail(const char* what, const std::error_code& why) const {
  throw std::system_error(why, fmt::format("cannot {} {}", what, path_));
}

// Verifies the chain of the lines, up to the first one that was changed.
void transcript::scan() {
  struct stat is {};
  if (::fstat(file_, &is) != 0) fail("read", last_error());
  written_ = static_cast<std::uint64_t>(is.st_size);
  constexpr std::uint64_t piece = 1 << 20;
  std::string rest;
  std::string next;
  bool continues = true;
  for (std::uint64_t at = 0; at < written_ && continues; at += piece) {
    next.resize(std::min(written_ - at, piece));
    if (const std::error_code ec = read_bytes(at, next)) fail("read", ec);
    rest += next;
    std::size_t begin = 0;
    for (std::size_t end = 0; continues && (end = rest.find('\n', begin)) != std::string::npos; begin = end + 1) {
      const std::optional<ordered_message> found = parse_json(std::string_view(rest).substr(begin, end - begin));
      continues = found && found->at.index == last_.index + 1 && chain_of(last_, *found) == found->at.chain;
      if (!continues) break;
      ends_.push_back(offset_of(ends_.size() + 1) + end + 1 - begin);
      last_ = found->at;
    }
    rest.erase(0, begin);
    if (rest.size() >= piece) break;  // no message has such a line
  }
  dropped_ = written_ - offset_of(ends_.size() + 1);
  if (dropped_ == 0) return;
  flaw_ = fmt::format("line {} was changed, or is torn", ends_.size() + 1);
  cut(ends_.size());
  if (file_ < 0) fail("cut", last_error());
}

std::uint64_t transcript::offset_of(index_t index) const noexcept { return index < 2 ? 0 : ends_[index - 2]; }

std::error_code transcript::read_bytes(std::uint64_t from, std::string& bytes) const {
  for (std::size_t done = 0; done != bytes.size();) {
    const ssize_t n = ::pread(file_, bytes.data() + done, bytes.size() - done, static_cast<off_t>(from + done));
    if (n < 0 && errno == EINTR) continue;
    if (n == 0) return std::make_error_code(std::errc::io_error);  // another process truncated the file
    if (n < 0) return last_error();
    done += static_cast<std::size_t>(n);
  }
  return {};
}

bool transcript::has_other(const position& at) {
  if (at.index == last_.index) return at != last_;
  if (at.index == 0 || flush() || at.index > ends_.size()) return false;
  const std::string chain = fmt::format("{:016x}\"}}\n", at.chain);  // a line ends with it
  std::string found(chain.size(), '\0');
  return !read_bytes(ends_[at.index - 1] - chain.size(), found) && found != chain;
}

void transcript::append(const ordered_message& next) {
  assert(next.at.index == last_.index + 1);
  append_json(unwritten_, next);
  ends_.push_back(written_ + unwritten_.size());
  last_ = next.at;
}

std::error_code transcript::flush() {
  if (unwritten_.empty()) return {};
  std::error_code failed;
  std::size_t done = 0;
  while (done != unwritten_.size() && !failed) {
    const ssize_t n = file_ < 0 ? 0 : ::write(file_, unwritten_.data() + done, unwritten_.size() - done);
    if (n > 0)
      done += static_cast<std::size_t>(n);
    else if (n == 0)
      failed = std::make_error_code(std::errc::io_error);
    else if (errno != EINTR)
      failed = last_error();
  }
  written_ += done;
  unwritten_.clear();
  if (failed) cut(static_cast<index_t>(std::upper_bound(ends_.begin(), ends_.end(), written_) - ends_.begin()));
  return failed;
}

void transcript::truncate(index_t keep) {
  if (keep >= ends_.size()) return;
  if (!flush()) cut(keep);
}

void transcript::cut(index_t keep) {
  const std::uint64_t end = offset_of(keep + 1);
  if (end != written_ && ::ftruncate(file_, static_cast<off_t>(end)) != 0) return forget();
  ends_.resize(keep);
  written_ = end;
  last_ = position();
  if (keep == 0) return;
  std::string line(end - offset_of(keep), '\0');
  const bool is_read = !read_bytes(offset_of(keep), line);
  const std::optional<ordered_message> found = parse_json(std::string_view(line).substr(0, line.size() - 1));
  if (!is_read || !found || found->at.index != keep) return forget();
  last_ = found->at;
}

// Drops the file. The next is_intact() starts a new one.
void transcript::forget() {
  if (file_ >= 0) ::close(std::exchange(file_, -1));
  ends_.clear();
  unwritten_.clear();
  written_ = 0;
  last_ = position();
}

bool transcript::is_intact(std::error_code& failed) {
  struct stat named {};
  struct stat is {};
  const bool is_there = file_ >= 0 && ::fstat(file_, &is) == 0 && ::stat(path_.c_str(), &named) == 0;
  const bool is_it = is_there && is.st_ino == named.st_ino && is.st_dev == named.st_dev;
  if (is_it && static_cast<std::uint64_t>(is.st_size) == written_) return true;
  forget();
  failed = open(O_TRUNC);
  return false;
}

std::string transcript::set_aside() {
  std::string name;
  struct stat is {};
  for (int n = 1; name.empty() || ::stat(name.c_str(), &is) == 0; ++n) name = fmt::format("{}.{}", path_, n);
  if (const std::error_code ec = flush()) fail("write", ec);
  if (::rename(path_.c_str(), name.c_str()) != 0) fail("rename", last_error());
  forget();
  if (const std::error_code ec = open(O_TRUNC)) fail("open", ec);
  return name;
}

}  // namespace lockstep::chat
