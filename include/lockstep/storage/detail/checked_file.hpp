// The reader and the writer of small files that carry a checksum, and are replaced as a whole.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/env/replace_file.hpp"

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

namespace lockstep::detail {

/// Where a format keeps the XXH3-64 of its content.
struct file_seal {
  std::string (*around)(std::string_view content);        ///< returns the whole file
  std::string_view (*content_of)(std::string_view file);  ///< verifies nothing
};

inline std::string checksum_bytes(std::string_view content) {
  byte_buffer sum;
  field_writer(sum).number(xxh3_64(as_bytes(content)));
  return std::string(as_text(sum.view()));
}

/// `content check:u64`
inline constexpr file_seal checksum_at_end{
    [](std::string_view content) { return std::string(content) + checksum_bytes(content); },
    [](std::string_view file) { return file.substr(0, file.size() - std::min(file.size(), sizeof(std::uint64_t))); }};
/// `check:u64 content`
inline constexpr file_seal checksum_in_front{
    [](std::string_view content) { return checksum_bytes(content).append(content); },
    [](std::string_view file) { return file.substr(std::min(file.size(), sizeof(std::uint64_t))); }};
/// Text, and a line with the check in decimal.
inline constexpr file_seal checksum_as_last_line{
    [](std::string_view text) { return std::string(text) + "\n" + std::to_string(xxh3_64(as_bytes(text))) + "\n"; },
    [](std::string_view file) { return file.substr(0, file.substr(0, file.size() - 1).rfind('\n')); }};

enum class file_is : std::uint8_t { missing, damaged, intact };

struct checked_content {
  file_is is = file_is::missing;
  std::string text;  ///< empty unless the file is intact

  [[nodiscard]] bytes_view bytes() const noexcept { return as_bytes(text); }
};

/// A failed read is no verdict, because the next one may succeed. @throws system_error: the file system's error.
template <environment Env>
checked_content read_checked(Env& env, const std::string& path, const file_seal& seal) {
  error_code ec;
  const auto file = env.open(path, open_mode::read, ec);
  if (ec == std::errc::no_such_file_or_directory) return {};
  std::string all(ec ? 0 : static_cast<std::size_t>(file.size(ec)), '\0');
  if (!ec && !all.empty()) all.resize(file.pread(0, std::as_writable_bytes(std::span(all)), ec));
  if (ec) throw system_error(ec, "cannot read " + path);
  const std::string_view content = seal.content_of(all);
  if (seal.around(content) != all) return {file_is::damaged, {}};
  return {file_is::intact, std::string(content)};
}

/// Replaces the file atomically and durably (D1). @return the file system's error.
template <environment Env>
awaitable<error_code> write_checked(Env& env, std::string path, bytes_view content, const file_seal& seal) {
  const std::string all = seal.around(as_text(content));
  co_return co_await replace_file(env, std::move(path), as_bytes(all));
}

}  // namespace lockstep::detail
