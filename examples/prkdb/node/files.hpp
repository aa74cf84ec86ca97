// A node's directory. Errors are thrown as system_error.
#pragma once

#include "prkdb/environment.hpp"

#include <lockstep/log/append_log.hpp>
#include <lockstep/state/snapshot_file.hpp>

namespace lockstep::prkdb {

/// Locked for as long as this lives.
class node_directory {
 public:
  /// @param path  empty: a temporary directory, which the destructor removes.
  node_directory(env& in, const std::string& path);
  node_directory(const node_directory&) = delete;
  ~node_directory();

  std::string operator/(std::string_view name) const { return path_ + "/" + std::string(name); }

  /// Writes `layout` into a new directory. @throws error: invalid when the directory has another.
  awaitable<void> require_layout(std::string layout) const;
  /// Call it once the log is open, which needs to know whether an earlier release has written the directory.
  awaitable<void> list_layout() const;

  [[nodiscard]] std::vector<std::string> names() const;
  /// @return null when the file is missing.
  [[nodiscard]] std::shared_ptr<const env::mapping> map(std::string_view name) const {
    return map_file(env_, *this / name);
  }
  /// A missing file is no error.
  void remove(std::string_view name) const;
  awaitable<void> sync() const { return sync_names(env_, path_); }

 private:
  [[nodiscard]] bool holds_restored_member() const;

  env& env_;
  const bool is_temporary_;
  const std::string path_;
  env::file_lock lock_;
};

/// The first of these records, which follows `before`. A log's reader checks only headers. @throws corrupt.
record verified_record(const basic_append_log<env>& of, bytes_view records, const position& before);

}  // namespace lockstep::prkdb
