#include "kit/value_argument.hpp"

#include <array>
#include <cerrno>
#include <cstdlib>
#include <memory>
#include <stdexcept>
#include <system_error>
#include <utility>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fmt/format.h>

#include "kit/terminal.hpp"
#include "kit/unique_fd.hpp"

namespace lockstep::examples {
namespace {

[[noreturn]] void write_failed(int error, const std::string& file) {
  throw std::system_error(error, std::generic_category(), "cannot write to " + file);
}

void write_all(int to, std::string_view bytes, const std::string& file) {
  while (!bytes.empty()) {
    const ssize_t written = ::write(to, bytes.data(), bytes.size());
    if (written < 0 && errno == EINTR) continue;
    if (written < 0) write_failed(errno, file);
    bytes.remove_prefix(static_cast<std::size_t>(written));
  }
}

/// Resolves links, because a rename would replace the link and leave its target unchanged.
std::string without_links(const std::string& path) {
  const std::unique_ptr<char, decltype(&std::free)> real(::realpath(path.c_str(), nullptr), &std::free);
  return real ? real.get() : path;
}

void replace_file(const std::string& path, std::string_view bytes, mode_t mode) {
  const std::string target = without_links(path);
  std::string temporary = target + ".XXXXXX";
  unique_fd out(::mkostemp(temporary.data(), O_CLOEXEC));
  if (out.get() < 0) write_failed(errno, path);
  try {
    if (::fchmod(out.get(), mode) != 0) write_failed(errno, path);
    write_all(out.get(), bytes, path);
    if (::fsync(out.get()) != 0 && errno != EINVAL) write_failed(errno, path);
    if (::close(out.release()) != 0) write_failed(errno, path);
    if (::rename(temporary.c_str(), target.c_str()) != 0) write_failed(errno, path);
  } catch (...) {
    ::unlink(temporary.c_str());
    throw;
  }
}

void write_file(const std::string& path, std::string_view bytes) {
  struct stat now {};
  const bool exists = ::stat(path.c_str(), &now) == 0;
  if (exists && !S_ISREG(now.st_mode)) {
    const unique_fd out(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
    if (out.get() < 0) write_failed(errno, path);
    return write_all(out.get(), bytes, path);
  }
  const mode_t mask = ::umask(0);
  ::umask(mask);
  replace_file(path, bytes, exists ? now.st_mode & 07777U : 0666U & ~mask);
}

}  // namespace

std::string read_bytes(const std::string& path, std::size_t most) {
  const bool is_standard_input = path == "-";
  const std::string name = is_standard_input ? "standard input" : path;
  const unique_fd file(is_standard_input ? -1 : ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const int from = is_standard_input ? STDIN_FILENO : file.get();
  const auto fail = [&name] {
    throw std::invalid_argument(fmt::format("cannot read {}: {}", name, std::generic_category().message(errno)));
  };
  if (from < 0) fail();
  std::string bytes;
  std::array<char, 65536> part;
  while (bytes.size() <= most) {
    const ssize_t count = ::read(from, part.data(), part.size());
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) fail();
    if (count == 0) return bytes;
    bytes.append(part.data(), static_cast<std::size_t>(count));
  }
  throw std::invalid_argument(
      fmt::format("{} has more than {}, which is the limit", name, format_size(static_cast<double>(most))));
}

void add_value(program& p, CLI::App& app, const std::string& name, std::string& target, value_rules rules) {
  const auto file = std::make_shared<std::string>();
  CLI::Option* const typed = add_option(app, name, target, rules.description);
  CLI::Option* const named =
      add_option(app, rules.file_option, *file, "Read it from a file; - is standard input")->type_name("FILE");
  p.add_substitute(*typed, *named);
  p.prepare(app, [&p, &target, file, typed, named, name, rules] {
    const bool is_typed = typed->count() != 0;
    if (is_typed == (named->count() != 0)) {
      throw usage_error(is_typed ? fmt::format("{} is given twice: as an argument and by {}", name, rules.file_option)
                                 : fmt::format("{} is required, or {}", name, rules.file_option));
    }
    const std::string source = is_typed ? target : *file;
    const std::string& spelt = is_typed ? name : rules.file_option;
    if (is_typed && source != "-") {
      if (source.size() <= rules.most) return;
      throw usage_error(
          fmt::format("{} has more than {}, which is the limit", name, format_size(static_cast<double>(rules.most))));
    }
    if (source == "-") p.take_standard_input(spelt);
    try {
      target = read_bytes(source, rules.most);
    } catch (const std::invalid_argument& error) {
      throw usage_error(fmt::format("{}: {}", spelt, error.what()));
    }
  });
}

CLI::Option* add_value_file(CLI::App& app, std::string& target) {
  return add_option(app, "--file", target, "Put the exact bytes into a file; - is standard output")->type_name("FILE");
}

void write_value(std::string_view bytes, const std::string& file, bool raw) {
  if (!file.empty() && file != "-") return write_file(file, bytes);
  const bool is_shown = ::isatty(STDOUT_FILENO) == 1;
  const bool is_exact = raw || file == "-";
  write_out(is_shown && !is_exact ? escape(bytes) : std::string(bytes));
  if (!is_exact || (is_shown && file.empty())) write_out("\n");
}

}  // namespace lockstep::examples
