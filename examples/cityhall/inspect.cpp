// Commands that look at data directories: replica status, verify.
#include "cityhall/commands.hpp"
#include "cityhall/positions.hpp"
#include "cityhall/snapshot.hpp"
#include "cityhall/status.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <asio/io_context.hpp>
#include <lockstep/log/verify.hpp>
#include <lockstep/state/snapshot_file.hpp>
#include <nlohmann/json.hpp>

#include <csignal>
#include <filesystem>
#include <fstream>

namespace lockstep::cityhall {

namespace {

using examples::exit_code;
using examples::exit_error;
using json = nlohmann::ordered_json;

/// The totals of a directory, counted from its snapshot and log. Empty if no node ever ran there.
struct directory_contents {
  recovery_report report;
  position at;
  totals counts;
};

std::string shown_time(std::int64_t ns) {
  if (ns == 0) return "never";
  return fmt::format("{:%Y-%m-%d %H:%M:%S}", fmt::localtime(static_cast<std::time_t>(ns / 1'000'000'000)));
}

/// A zombie (state Z) does not count as alive.
bool alive(long pid) {
  if (pid <= 0 || (::kill(static_cast<pid_t>(pid), 0) != 0 && errno != EPERM)) return false;
  std::ifstream file("/proc/" + std::to_string(pid) + "/stat");
  std::string line;
  std::getline(file, line);
  const std::size_t name_end = line.rfind(')');
  return name_end == std::string::npos || line.compare(name_end, 3, ") Z") != 0;
}

std::string health_of(const directory_contents& contents, const std::optional<replica_note>& note) {
  if (contents.report.verdict == log_verdict::corrupt) {
    return "corrupt from record " + std::to_string(contents.report.first_bad) + ": " + contents.report.reason;
  }
  if (!note) return "never started";
  if (!note->running) return note->health;
  return alive(note->pid) ? note->health : "stopped without a word (was: " + note->health + ")";
}

/// @throws exit_error if the directory is missing or not accessible.
void require_directory(const std::string& directory) {
  std::error_code ec;
  const std::filesystem::file_status found = std::filesystem::status(directory, ec);
  if (found.type() == std::filesystem::file_type::not_found) {
    throw exit_error(exit_code::negative, "directory " + directory + " does not exist");
  }
  if (!ec && found.type() != std::filesystem::file_type::directory) {
    throw exit_error(exit_code::negative, directory + " is not a directory");
  }
  if (!ec) (void)std::filesystem::directory_iterator(directory, ec);
  if (ec) throw exit_error(exit_code::failure, "cannot read " + directory + ": " + examples::describe(ec));
}

/// @throws exit_error if no replica has ever run in the directory, unless it is empty.
void require_replica(const std::string& directory, const std::optional<replica_note>& note) {
  const bool has_log = std::filesystem::exists(log_path(directory));
  if (has_log && (!note || note->role == leader_role)) {
    throw exit_error(exit_code::negative,
                     directory + " is a leader's directory: ask the leader, by 'cityhall client status'");
  }
  if (has_log || note || std::filesystem::is_empty(directory)) return;
  throw exit_error(exit_code::negative, directory + " holds no CityHall data");
}

/// Takes no lock and changes nothing; a replica may be writing meanwhile.
directory_contents contents_of(real::env& env, const std::string& directory) {
  directory_contents contents;
  const auto file = map_file(env, directory + "/snapshot");
  const auto snapshot = file ? read_snapshot_summary(file->bytes()) : std::nullopt;
  if (snapshot) contents = {{}, snapshot->at, snapshot->head.counts};
  std::error_code missing;
  if (std::filesystem::is_empty(log_path(directory), missing) || missing) return contents;
  verify_options options;
  options.depth = verify_depth::tail;
  verified_log log = verify_log(env, log_path(directory), options);
  contents.report = log.report;
  if (log.report.verdict == log_verdict::corrupt) return contents;
  log_reader reader(env, log_path(directory), std::move(log));
  if (file && !snapshot && reader.base().index != 0) {
    throw exit_error(exit_code::corruption, directory + "/snapshot is damaged, and the log no longer has its records");
  }
  if (reader.last().index <= contents.at.index) return contents;
  const recovery_report counted = reader.for_each(contents.at.index + 1, [&](const record& each) {
    if (each.kind == data_record) {
      contents.counts.batches += 1;
      contents.counts.entries += field_reader(each.payload).number<std::uint32_t>();
    }
    contents.at = each.position();
    return true;
  });
  if (counted.verdict == log_verdict::corrupt) contents.report = counted;
  return contents;
}

}  // namespace

exit_code show_status(const node_command& command) {
  const std::string& data_dir = command.data_dir;
  if (data_dir.empty()) throw examples::usage_error("--data-dir is required");
  require_directory(data_dir);
  asio::io_context io;
  real::env env(io.get_executor());
  const directory_contents contents = contents_of(env, data_dir);
  const std::optional<replica_note> note = read_note(data_dir);
  if (contents.report.verdict != log_verdict::corrupt) require_replica(data_dir, note);
  const std::string health = health_of(contents, note);
  examples::report report;
  report.add("Last Synced Segment", contents.counts.batches)
      .add("Total Entries", contents.counts.entries)
      .add("Replica Id", note ? json(note->id) : json())
      .add("Leader", note ? json(note->leader) : json())
      .add("Position", to_json(contents.at), shown(contents.at))
      .add("Last Sync", note && note->last_sync_ns != 0 ? json(note->last_sync_ns / 1'000'000'000) : json(),
           shown_time(note ? note->last_sync_ns : 0))
      .add("Health", health);
  report.print(command.status_format);
  if (contents.report.verdict == log_verdict::corrupt) return exit_code::corruption;
  return is_well(health) ? exit_code::ok : exit_code::negative;
}

exit_code verify_directories(const verify_command& command) {
  const auto& [first, second] = command;
  for (const std::string& each : {first, second}) require_directory(log_path(each));
  asio::io_context io;
  real::env env(io.get_executor());
  const log_comparison compared = compare_logs(env, log_path(first), log_path(second));
  for (const auto& [directory, log] : {std::pair(first, &compared.first), std::pair(second, &compared.second)}) {
    if (log->report.verdict == log_verdict::corrupt) {
      throw exit_error(exit_code::corruption, directory + ": " + describe_damage(log->report));
    }
  }
  const position at_first = compared.first.report.last_good;
  const position at_second = compared.second.report.last_good;
  switch (compared.relation) {
    case log_relation::equal: examples::write_out("equal: both end at " + shown(at_first) + "\n"); return exit_code::ok;
    case log_relation::first_continues:
      examples::write_out(fmt::format("{} is behind: it ends at index {}, {} goes on to index {}\n", second,
                                      at_second.index, first, at_first.index));
      return exit_code::negative;
    case log_relation::second_continues:
      examples::write_out(fmt::format("{} is behind: it ends at index {}, {} goes on to index {}\n", first,
                                      at_first.index, second, at_second.index));
      return exit_code::negative;
    case log_relation::diverged:
      examples::write_out(fmt::format("different from index {} on\n", compared.first_differing));
      return exit_code::negative;
    case log_relation::nothing_shared:
      examples::write_out("not comparable: they keep no record in common\n");
      return exit_code::negative;
    case log_relation::not_compared: break;
  }
  throw exit_error(exit_code::failure, "the directories could not be compared");
}

}  // namespace lockstep::cityhall
