// The last part of the scenario `log`: a machine loses power, and then its disk damages a synced record. The record is
// in a log of its own, in one that shares a journal, or in the journal.
#pragma once

#include "scenarios.hpp"

#include "lockstep/log/journal.hpp"

#include <algorithm>
#include <map>

namespace lockstep::scenarios::log_aftermath {

using log_type = basic_append_log<sim::env>;
using last_records = std::map<std::string, index_t>;  // by directory

/// The manual's "last second", and the time of the syncs.
inline constexpr duration window = 1100ms;
inline const std::string journal_directory = "/data/journal";

struct site {
  log_options options;
  std::optional<journal_options> journal;
  std::vector<std::string> directories;
  std::size_t largest_payload = 0;
  duration longest_pause{};

  bool writes = true;
  bool closes = false;
  std::map<std::string, const log_type*> open;  // with the journal's
  std::map<std::string, recovery_report> reports;

  [[nodiscard]] bool is_open() const { return open.size() == directories.size() + (journal ? 1 : 0); }
  [[nodiscard]] last_records synced() const {
    last_records found;
    for (const auto& [directory, log] : open) found[directory] = log->synced().index;
    return found;
  }
};

inline awaitable<void> write(sim::env& on, site& in, log_type& log) {
  const bool compacts = on.random() % 2 == 0;
  while (!in.closes) {
    const std::uint64_t burst = in.writes ? 1 + on.random() % 3 : 0;
    for (std::uint64_t i = 0; i < burst; ++i) {
      const std::string payload(on.random() % in.largest_payload, 'x');
      if (log.has_room_for(log_format::record_bytes(payload.size()))) log.append(1, as_bytes(payload));
    }
    co_await log.durable(log.last().index);
    if (compacts && burst != 0 && log.segment_count() > 2) (void)co_await log.compact_prefix(log.active_base().index);
    co_await sleep_for(on, duration(on.random() % static_cast<std::uint64_t>(in.longest_pause.count())));
  }
  co_await log.close();
}

/// Ends with errc::corrupt if it finds damage.
inline awaitable<void> program(sim::env& on, site& in) {
  log_options options = in.options;
  std::unique_ptr<basic_journal<sim::env>> shared;
  if (in.journal) {
    shared = co_await basic_journal<sim::env>::open(on, "/data", *in.journal);
    options.journal = shared.get();
    in.open[journal_directory] = &shared->log();
    in.reports[journal_directory] = shared->recovery();
  }
  std::vector<std::unique_ptr<log_type>> logs;
  for (const std::string& directory : in.directories) {
    auto opened = co_await log_type::open(on, directory, options);
    if (!opened.log) throw system_error(errc::corrupt, opened.report.reason);
    lockstep::detail::for_each_verified(*opened.log, [](const record&) {});
    in.reports[directory] = opened.report;
    in.open[directory] = logs.emplace_back(std::move(opened.log)).get();
  }
  task_group writers(on.get_executor());
  for (const auto& each : logs) writers.spawn(write(on, in, *each));
  co_await writers.join();
  if (shared) co_await shared->close();
}

/// Returns whether the logs have opened.
inline bool start(sim::node& machine, site& in) {
  in.open.clear();
  machine.start([&in](sim::env& on) { return program(on, in); });
  machine.in().run_until([&] { return !machine.running() || in.is_open(); }, 10s);
  return machine.running();
}

struct stored_record {
  std::string path;
  index_t index = 0;
  std::size_t offset = 0;
  std::size_t bytes = 0;
  bool is_in_new_file = false;
};

/// The records of the last segment that has any, up to `last`.
inline std::vector<stored_record> newest_records(const sim::disk& disk, const std::string& directory, index_t last) {
  std::vector<stored_record> found;
  const std::vector<std::string> paths = disk.files();
  for (auto path = paths.rbegin(); path != paths.rend() && found.empty(); ++path) {
    if (!path->starts_with(directory + "/") || !path->ends_with(log_files::segment_suffix)) continue;
    const std::vector<std::byte> image = *disk.bytes(*path);
    const std::optional<segment_header> header = segment_header::decode(image);
    if (!header) continue;
    std::size_t offset = log_format::segment_header_bytes;
    (void)scan_segment(image, *header, [&](const record& each) {
      const std::size_t bytes = log_format::record_bytes(each.payload.size());
      if (each.index <= last) found.push_back({*path, each.index, offset, bytes, !header->has(log_format::recycled)});
      offset += bytes;
    });
  }
  return found;
}

enum class harm { flipped_bit, zeroed_sector, shortened_file };

inline void damage(sim::disk& disk, const stored_record& victim, harm kind, sim::random_stream& random) {
  if (kind == harm::flipped_bit) return disk.flip_bit(victim.path, victim.offset + random.below(victim.bytes));
  std::vector<std::byte> image = *disk.bytes(victim.path);
  const std::size_t sector_end = (victim.offset / sim::sector_size + 1) * sim::sector_size;
  for (std::size_t at = victim.offset; at < std::min(sector_end, image.size()); ++at) image[at] = std::byte{0};
  if (kind == harm::shortened_file) image.resize(victim.offset);
  disk.replace(victim.path, image);
}

/// Whether no sector of the record looks unwritten, which leaves damage as the only explanation (C8).
inline bool looks_written(const sim::disk& disk, const stored_record& victim) {
  const std::vector<std::byte> image = *disk.bytes(victim.path);
  for (std::size_t end = victim.offset + 8; end <= victim.offset + victim.bytes; end += 8) {
    if (end % sim::sector_size == 0 && load_le<std::uint64_t>(image.data() + end - 8) == 0) return false;
  }
  return victim.is_in_new_file;
}

/// The log has lost `victim`, of which `remains` were still in its segment.
inline void must_keep_and_report(const sim::disk& disk, const std::string& directory, const recovery_report& report,
                                 bytes_view remains) {
  for (const std::string& path : disk.files(sim::view::durable)) {
    if (!path.starts_with(directory + "/") || !path.ends_with(".torn")) continue;
    const std::vector<std::byte> kept = *disk.bytes(path, sim::view::durable);
    if (as_text(kept).starts_with(as_text(remains)) && report.warning.ends_with(path)) return;
  }
  sim::simulation::require(false, "recovery has cut off a synced record, and has not kept and reported it");
}

inline void draw_options(sim::simulation& of, site& in, sim::random_stream& random) {
  in.options = drawn_log_options(of.random("aftermath's log"));
  in.options.segment_bytes *= 4;
  in.largest_payload = random.chance(0.7) ? 200 : 1500;
  in.longest_pause = std::chrono::milliseconds(40 << random.below(5));
  in.directories = {"/data/a"};
  if (random.chance(0.5)) {
    if (random.chance(0.3)) in.options.sync = sync_policy::interval;
    return;
  }
  in.directories.push_back("/data/b");
  in.journal.emplace().log = drawn_log_options(of.random("aftermath's journal"));
  in.journal->checkpoint_bytes = std::uint64_t{4000} << random.below(8);
  in.journal->direct_bytes = std::size_t{128} << random.below(8);
}

inline void run(sim::simulation& of) {
  const auto must = [](bool holds, const std::string& text) { sim::simulation::require(holds, text); };
  const auto owner = std::make_shared<site>();
  site& in = *owner;
  of.keep(owner);
  sim::random_stream random = of.random("aftermath");
  draw_options(of, in, random);
  sim::node& machine = of.in().add_node("two");
  sim::disk& disk = machine.storage;
  disk.make_directory("/data");
  must(start(machine, in), "a new log does not open: " + machine.failure_text());
  of.in().run_for(std::chrono::milliseconds(random.below(3000)));

  // Damage to the records up to `proven` has no excuse.
  last_records proven = in.synced();
  last_records synced = proven;
  const std::uint64_t ending = random.below(6);
  if (ending == 0) {
    of.tell("the logs are closed");
    in.closes = true;
    must(of.in().run_until([&] { return !machine.running(); }, 10s) && !machine.failure(), "the logs do not close");
  } else if (ending == 1) {
    of.tell("the process is killed, and starts again");
    machine.crash();
    in.writes = false;
    must(start(machine, in), "the logs do not open after a crash: " + machine.failure_text());
  } else {
    in.writes = ending != 2;
    of.in().run_for(window);
    must(machine.running(), "the logs have failed: " + machine.failure_text());
    synced = in.synced();
  }
  machine.lose_power(random.chance(0.7) ? sim::power_cut() : sim::power_cut::seeded(random()));

  const std::string directory = in.journal && random.chance(0.5) ? journal_directory : in.directories.front();
  const index_t upto = random.chance(0.6) ? proven[directory] : synced[directory];
  const std::vector<stored_record> records = newest_records(disk, directory, upto);
  if (records.empty()) return;
  const stored_record& victim = records[records.size() - 1 - random.below(std::min<std::size_t>(records.size(), 8))];
  const auto kind = static_cast<harm>(random.below(3));
  damage(disk, victim, kind, random);
  of.tell("the power fails, and record " + std::to_string(victim.index) + " of " + victim.path + " is damaged");
  const bool is_flipped = kind == harm::flipped_bit;
  const bool is_evident = is_flipped && victim.index < records.back().index && looks_written(disk, victim);
  const std::vector<std::byte> image = *disk.bytes(victim.path);

  in.writes = in.closes = false;
  if (!start(machine, in)) {
    return must(machine.failure_text().find(make_error_code(errc::corrupt).message()) != std::string::npos,
                "damage has an unexpected error: " + machine.failure_text());
  }
  const recovery_report& report = in.reports[directory];
  must(report.last_good.index >= proven[directory], "damage from before the last second has passed for a torn tail");
  if (report.last_good.index < victim.index) {
    must(!is_evident, "a damaged record has passed for a torn tail, although it is whole and others follow it (C8)");
    if (is_flipped && victim.is_in_new_file) {
      const bytes_view remains = bytes_view(image).subspan(victim.offset, victim.bytes);
      must_keep_and_report(disk, directory, report, remains.first(log_codec::end_of_nonzero(remains)));
    }
  }
  for (const std::string& each : in.directories) {
    const bool is_excused =
        report.last_good.index < synced[directory] && (each == directory || directory == journal_directory);
    must(in.open[each]->last().index >= (is_excused ? proven : synced)[each], "synced records are lost in " + each);
  }
  machine.crash();
}

}  // namespace lockstep::scenarios::log_aftermath
