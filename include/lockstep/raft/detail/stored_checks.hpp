// What the files of a Raft node must satisfy, before it starts from them or a new group is founded on them.
// These functions change no file. They throw system_error: corrupt, or the file system's error.
#pragma once

#include "lockstep/log/detail/record_patch.hpp"
#include "lockstep/log/options.hpp"
#include "lockstep/log/verify.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/storage/commit_file.hpp"

namespace lockstep::raft::detail {

/// Reads a commit file. One that is missing or unreadable says nothing.
template <environment Env>
commit_format::noted read_commits(Env& env, const std::string& path) {
  error_code ec;
  const auto file = env.open(path, open_mode::read, ec);
  std::array<std::byte, commit_format::bytes> bytes{};
  if (!ec) (void)lockstep::detail::read_around_damage(file, 0, bytes, ec);
  if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot read " + path);
  return commit_format::decode(bytes);
}

template <environment Env>
bool holds_log(Env& env, const std::string& log) {
  error_code ec;
  for (const std::string& name : env.list(log, ec)) {
    if (log_files::parse_segment_name(name) != 0 || name == log_files::reset_intent) return true;
  }
  if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot list " + log);
  return false;
}

inline void check_log_begins(const std::string& log, index_t base, index_t snapshot) {
  if (base > snapshot) throw system_error(errc::corrupt, log + ": no snapshot covers the records before the log");
}

/// A node applies only durable records. Without a sync for each, a power loss may take them all the same.
inline void check_log_ends(const std::string& log, index_t last, index_t applied, sync_policy sync) {
  if (applied <= last || sync != sync_policy::always) return;
  throw system_error(errc::corrupt, log + " ends at record " + std::to_string(last) +
                                        ", and this node has applied record " + std::to_string(applied));
}

template <environment Env>
void verify_snapshot(const basic_snapshot_store<Env>& in, const snapshot_id& id) {
  const auto reader = in.read(id.at.index);
  for (std::uint64_t offset = 0; offset < id.bytes;) offset += reader->chunk(offset).size();
}

/// Verifies each record that follows `snapshot` in a closed log. @return the last position that the two have.
template <environment Env>
awaitable<position> verify_log_after(Env& env, std::string log, position snapshot) {
  if (!holds_log(env, log)) throw system_error(errc::corrupt, log + " has no records");
  verified_log found;
  found.directory = log_directory::read(env, log);
  if (found.directory.reset_intent) {
    check_log_begins(log, found.directory.reset_intent->index, snapshot.index);
    co_return snapshot;
  }
  found.report = found.directory.recover(env, log, 0);
  if (found.report.verdict == log_verdict::corrupt) throw system_error(errc::corrupt, log + ": " + found.report.reason);
  if (!found.directory.segments.empty()) {
    found.base = found.directory.segments.front().header.value_or(segment_header()).base;
  }
  check_log_begins(log, found.base.index, snapshot.index);
  basic_log_reader<Env> reader(env, log, std::move(found));
  // After a crash between installing a snapshot and resetting the log, the snapshot has everything.
  const std::optional<position> own = reader.position_at(snapshot.index);
  if (!own || own->epoch != snapshot.epoch) co_return snapshot;
  co_await lockstep::detail::verify_records(env, log, *own, reader.last().index);
  co_return reader.last();
}

}  // namespace lockstep::raft::detail
