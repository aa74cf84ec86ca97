// directory_parts: the file DIR/parts lists files and folders that the directory has had. A listed part that is gone is
// damage, and must not be made anew.
//
//   parts = (name "\n")* "\n" check "\n"       check: XXH3-64 of the lines with names, in decimal
//
// A part is listed after it is durable. Several owners may share a directory, if they do not write at the same time.
#pragma once

#include "lockstep/storage/detail/checked_file.hpp"

#include <utility>
#include <vector>

namespace lockstep::detail {

template <environment Env>
class directory_parts {
 public:
  /// Reads the list. A damaged one counts as none. @throws system_error: the file system's error.
  directory_parts(Env& env, std::string directory)
      : env_(env),
        directory_(std::move(directory)),
        list_(read_checked(env, path_of("parts"), checksum_as_last_line)) {}

  /// False for a new directory, and for one of a release up to 0.4.0. Only its other files can then show a loss.
  [[nodiscard]] bool has_list() const noexcept { return list_.is == file_is::intact; }
  [[nodiscard]] bool lists(std::string_view name) const { return place_of(name) != std::string::npos; }

  /// Whether the part is a file, or a folder with more than a lock.
  [[nodiscard]] bool is_present(std::string_view name) const {
    error_code ec;
    const std::vector<std::string> names = env_.list(directory_, ec);
    if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot list " + directory_);
    if (std::find(names.begin(), names.end(), name) == names.end()) return false;
    const std::vector<std::string> inside = env_.list(path_of(name), ec);
    if (ec) return true;  // a file, or a folder whose reader reports the error
    return std::any_of(inside.begin(), inside.end(), [](const std::string& each) { return each != file_paths::lock; });
  }
  [[nodiscard]] bool has_lost(std::string_view name) const { return lists(name) && !is_present(name); }
  /// @param advice  what an operator can do.
  [[nodiscard]] system_error loss_of(std::string_view name, std::string_view advice) const {
    return {make_error_code(errc::corrupt),
            path_of(name) + " is missing or empty, and this directory has had it. " + std::string(advice)};
  }

  /// A full disk leaves the list as it is, until the next start. @throws system_error: the file system's error.
  awaitable<void> add(std::string name) {
    if (lists(name)) co_return;
    const error_code ec = co_await store(list_.text + name + "\n");
    if (ec && !is_disk_full(ec)) throw system_error(ec, "cannot write " + path_of("parts"));
  }
  /// Leaves a list, even if there was none. @throws system_error: the file system's error.
  awaitable<void> forget(std::string name) {
    if (has_list() && !lists(name)) co_return;
    std::string rest = list_.text;
    if (lists(name)) rest.erase(place_of(name), name.size() + 1);
    const error_code ec = co_await store(std::move(rest));
    if (ec) throw system_error(ec, "cannot write " + path_of("parts"));
  }

 private:
  [[nodiscard]] std::string path_of(std::string_view name) const { return file_paths::join(directory_, name); }
  [[nodiscard]] std::size_t place_of(std::string_view name) const {
    return ("\n" + list_.text).find("\n" + std::string(name) + "\n");
  }
  awaitable<error_code> store(std::string names) {
    const error_code ec = co_await write_checked(env_, path_of("parts"), as_bytes(names), checksum_as_last_line);
    if (!ec) list_ = {file_is::intact, std::move(names)};
    co_return ec;
  }

  Env& env_;
  const std::string directory_;
  checked_content list_;
};

}  // namespace lockstep::detail
