#include "kit/data_directory.hpp"

#include <fcntl.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <filesystem>
#include <stdexcept>
#include <system_error>

#include <fmt/format.h>

#include "kit/exit_codes.hpp"
#include "kit/unique_fd.hpp"

namespace lockstep::examples {
namespace {

namespace fs = std::filesystem;

bool holds_data(const fs::path& directory) {
  std::error_code unreadable;  // opening the directory reports this later
  for (const fs::directory_entry& each : fs::directory_iterator(directory, unreadable)) {
    const fs::path name = each.path().filename();
    if (name != "LOCK" && name != "lost+found") return true;
  }
  return false;
}

/// Returns `path` or its nearest ancestor that exists.
fs::path existing_part(fs::path path) {
  std::error_code ignored;
  while (path.has_relative_path() && !fs::exists(fs::symlink_status(path, ignored))) path = path.parent_path();
  return path;
}

std::string variable(const std::string& name, std::string_view path) {
  const char* const value = std::getenv(name.c_str());
  if (value != nullptr && *value != '\0') return value;
  throw std::invalid_argument(fmt::format("'{}': ${} is not set", path, name));
}

}  // namespace

std::string parse_path(std::string_view text) {
  if (text.empty()) throw std::invalid_argument("'': expected a path");
  std::error_code ignored;
  if (fs::exists(text, ignored)) return std::string(text);
  std::string path;
  std::string_view rest = text;
  if (rest.starts_with('~')) {
    rest.remove_prefix(1);
    if (!rest.empty() && !rest.starts_with('/')) {
      throw std::invalid_argument(fmt::format("'{0}': only ~/ is understood; ./{0} is a name that begins so", text));
    }
    path = variable("HOME", text);
  }
  while (!rest.empty()) {
    const std::size_t dollar = rest.find('$');
    path += rest.substr(0, dollar);
    if (dollar == std::string_view::npos) break;
    rest.remove_prefix(dollar + 1);
    const bool has_braces = rest.starts_with('{');
    if (has_braces) rest.remove_prefix(1);
    const auto end = std::ranges::find_if_not(rest, [](unsigned char c) { return std::isalnum(c) || c == '_'; });
    const std::string_view name = rest.substr(0, static_cast<std::size_t>(end - rest.begin()));
    rest.remove_prefix(name.size());
    if (name.empty() || (has_braces && !rest.starts_with('}'))) {
      throw std::invalid_argument(fmt::format("'{}': expected $NAME or ${{NAME}}", text));
    }
    if (has_braces) rest.remove_prefix(1);
    path += variable(std::string(name), text);
  }
  return path;
}

data_directory open_data_directory(const std::string& path) {
  const fs::path absolute = fs::absolute(path).lexically_normal();
  data_directory found{absolute.string(), !holds_data(absolute)};
  while (found.path.size() > 1 && found.path.ends_with('/')) found.path.pop_back();
  std::error_code error;
  const fs::path nearest = existing_part(found.path);
  fs::create_directories(found.path, error);
  for (fs::path made = found.path; !error && made != nearest; made = made.parent_path()) {
    const unique_fd parent(::open(made.parent_path().c_str(), O_RDONLY | O_CLOEXEC));
    (void)::fsync(parent.get());  // a power loss must not take the directory away
  }
  if (!error && fs::is_directory(found.path, error)) return found;
  std::error_code ignored;
  if (!fs::is_directory(nearest, ignored)) {
    throw usage_error(fmt::format("data directory {}: {} is not a directory", found.path, nearest.string()));
  }
  if (error == std::errc::permission_denied || error == std::errc::read_only_file_system) {
    throw usage_error(
        fmt::format("data directory {}: cannot make it in {}: {}", found.path, nearest.string(), describe(error)));
  }
  throw std::system_error(error, "data directory " + found.path);
}

void check_readable_directory(const std::string& path) {
  std::error_code error;
  fs::directory_iterator looking(path, error);
  if (!error) return;
  if (error == std::errc::no_such_file_or_directory) throw usage_error(fmt::format("there is no directory {}", path));
  if (error == std::errc::not_a_directory) throw usage_error(fmt::format("{} is not a directory", path));
  throw usage_error(fmt::format("cannot read the directory {}: {}", path, describe(error)));
}

}  // namespace lockstep::examples
