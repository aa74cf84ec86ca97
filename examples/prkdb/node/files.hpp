// A node's directory, and files that a crash leaves whole or not at all. Errors are thrown as system_error.
#pragma once

#include "prkdb/environment.hpp"

#include <lockstep/log/append_log.hpp>
#include <lockstep/raft/state_machine.hpp>

namespace lockstep::prkdb {

struct mapped_file {
  env::file file;
  env::mapping mapping;
  bytes_view bytes;
};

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

  [[nodiscard]] std::vector<std::string> names() const;
  /// @return null when the file is missing.
  [[nodiscard]] std::shared_ptr<const mapped_file> map(std::string_view name) const;
  /// A missing file is no error.
  void remove(std::string_view name) const;
  awaitable<void> sync() const;

 private:
  [[nodiscard]] bool holds_restored_member() const;

  friend class new_file;

  env& env_;
  const bool is_temporary_;
  const std::string path_;
  env::file_lock lock_;
};

/// Written as NAME.tmp, which a failed write and the next start remove.
class new_file final : public raft::snapshot_sink {
 public:
  new_file(const node_directory& in, const std::string& name);

  awaitable<void> write(bytes_view bytes) override;
  awaitable<void> sync();
  /// Renames the file durably. Call sync() first.
  awaitable<void> publish(std::string name);

 private:
  void check(const std::error_code& ec);

  const node_directory& in_;
  const std::string name_;
  env::file file_;
  std::uint64_t size_ = 0;
  std::uint64_t synced_ = 0;
};

/// The first of these records, which follows `before`. A log's reader checks only headers. @throws corrupt.
record verified_record(const basic_append_log<env>& of, bytes_view records, const position& before);

}  // namespace lockstep::prkdb
