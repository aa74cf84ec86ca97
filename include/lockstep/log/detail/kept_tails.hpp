// kept_tails: the files in which a log keeps the torn tails that recovery has cut off. They are for an operator: the
// log never reads records from them.
#pragma once

#include "lockstep/log/directory.hpp"
#include "lockstep/log/options.hpp"

#include <algorithm>
#include <charconv>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::detail {

/// The files are numbered from 1, in the order of their creation.
template <environment Env>
class kept_tails {
 public:
  static constexpr std::string_view suffix = ".torn";
  static constexpr std::size_t most_files = 4;
  static constexpr std::size_t most_bytes = 16 << 20;  ///< of one file

  /// Both must outlive this object.
  kept_tails(Env& env, const std::string& directory) : env_(env), directory_(directory) {}

  /// Returns the written bytes after the last kept record, followed by any later segments, up to most_bytes.
  [[nodiscard]] std::vector<std::byte> read_tail(const log_directory& found, const recovery_report& report,
                                                 error_code& ec) const {
    const segment_image& torn = found.segments[report.kept_segments - 1];
    std::vector<std::byte> tail;
    read_into(tail, torn.file, torn.scan->good_bytes, torn.scan->suspect_bytes, ec);
    for (std::size_t i = report.kept_segments; i < found.segments.size() && !ec; ++i) {
      read_into(tail, found.segments[i].file, 0, found.segments[i].file_bytes, ec);
    }
    return tail;
  }

  /// Returns the next name. A start that fails again and again must not push out the older files, so the same tail
  /// gets the same name.
  [[nodiscard]] std::string name_for(bytes_view tail) const {
    const std::vector<index_t> kept = numbers();
    if (kept.empty()) return name_of(1);
    std::vector<std::byte> newest;
    error_code ignored;
    read_into(newest, name_of(kept.back()), 0, tail.size() + 1, ignored);
    const bool is_same = std::equal(newest.begin(), newest.end(), tail.begin(), tail.end());
    return name_of(is_same ? kept.back() : kept.back() + 1);
  }

  void remove_surplus() const {
    const std::vector<index_t> kept = numbers();
    for (std::size_t i = 0; i + most_files < kept.size(); ++i) (void)remove(kept[i]);
  }

  /// Removes the oldest file, unless `bytes` would not fit without all of them. Returns whether it has.
  [[nodiscard]] bool make_room(std::uint64_t bytes) const {
    const std::vector<index_t> kept = numbers();
    if (kept.empty()) return false;
    if constexpr (requires { env_.free_space(directory_); }) {
      std::uint64_t room = env_.free_space(directory_).value_or(bytes);
      for (const index_t each : kept) room += space_of(each);
      if (room < bytes) return false;
    }
    return remove(kept.front());
  }

  /// Returns recovery_report::warning, once recovery has ended.
  [[nodiscard]] std::string describe(const recovery_report& report, const std::string& name, sync_policy policy) const {
    const std::vector<index_t> kept = numbers();
    const bool is_kept = !kept.empty() && name_of(kept.back()) == name;
    std::string text = directory_ + ": cut off a torn tail from record " + std::to_string(*report.truncated_from) +
                       " on (" + report.reason + "). ";
    text += policy == sync_policy::always
                ? "It was never acknowledged, unless the disk has damaged records of the last second before a crash. "
                : "It may hold acknowledged records that were not yet synced. ";
    return text + (is_kept ? "A copy is in " + path_of(name) : "The disk has no room for a copy");
  }

 private:
  static std::string name_of(index_t number) { return std::to_string(number).append(suffix); }
  [[nodiscard]] std::string path_of(const std::string& name) const { return file_paths::join(directory_, name); }

  // In ascending order.
  [[nodiscard]] std::vector<index_t> numbers() const {
    std::vector<index_t> found;
    error_code ignored;
    for (const std::string& name : env_.list(directory_, ignored)) {
      index_t number = 0;
      (void)std::from_chars(name.data(), name.data() + name.size(), number);
      if (name == name_of(number)) found.push_back(number);
    }
    sort_compactly(found);
    return found;
  }

  void read_into(std::vector<std::byte>& to, const std::string& name, std::uint64_t offset, std::uint64_t bytes,
                 error_code& ec) const {
    const auto file = env_.open(path_of(name), open_mode::read, ec);
    if (ec) return;
    const std::size_t before = to.size();
    to.resize(static_cast<std::size_t>(std::min<std::uint64_t>(before + bytes, most_bytes)));
    to.resize(before + file.pread(offset, mutable_bytes(to).subspan(before), ec));
  }

  [[nodiscard]] std::uint64_t space_of(index_t number) const {
    constexpr std::uint64_t block = 4096;
    error_code ec;
    const auto file = env_.open(path_of(name_of(number)), open_mode::read, ec);
    return ec ? 0 : (file.size(ec) + block - 1) / block * block;
  }

  [[nodiscard]] bool remove(index_t number) const {
    error_code ec;
    env_.remove(path_of(name_of(number)), ec);
    return !ec;
  }

  Env& env_;
  const std::string& directory_;
};

}  // namespace lockstep::detail
