// A log's directory is removed, replaced or emptied while it is open. The log must fail soon, and must not acknowledge
// records that the next open() would not find.
#include "scenarios.hpp"

#include "lockstep/log/append_log.hpp"

#include <array>

namespace lockstep::scenarios {
namespace log_directory_scenario {

using log_type = basic_append_log<sim::env>;

// An operator's mistake with the directory.
enum class slip : std::uint8_t {
  removed,
  removed_with_parent,
  emptied,
  replaced_by_empty,
  replaced_by_copy,
  lock_removed,
  segment_removed,
  segment_cut_short,
};
constexpr std::uint64_t slips = 8;

struct model {
  const std::string directory = "/data/log";
  log_options options;
  const log_type* open = nullptr;
  std::optional<duration> lost_at;  // world time
  std::optional<duration> noticed_at;
  error_code reason;
  bool stops_writing = false;
};

duration world_time(const sim::env& on) { return on.on().in().elapsed(); }

awaitable<void> write(sim::env& on, log_type& log, model& know) {
  sim::random_stream random(on.random());
  std::vector<std::byte> payload;
  for (;;) {
    if (know.lost_at && know.stops_writing) co_return;
    try {
      for (std::uint64_t i = random.below(20); i < 20; ++i) {
        payload.resize(random.below(1000));
        if (log.has_room_for(log_format::record_bytes(payload.size()))) (void)log.append(1, payload);
      }
      co_await log.durable(log.last().index);
    } catch (const system_error& error) {
      const std::string text = error.what();
      sim::simulation::require(know.lost_at && error.code() == errc::log_failed, "a write failed: " + text);
      sim::simulation::require(text.find(know.directory) != std::string::npos, "no directory is named: " + text);
      co_return;
    }
    // The log checks its directory before it acknowledges, unless it did so within the last 10 ms.
    sim::simulation::require(!know.lost_at || world_time(on) <= *know.lost_at + 11ms,
                             "a record was acknowledged that is in no directory (D4)");
    if (random.chance(0.7)) co_await sleep_for(on, std::chrono::microseconds(random.below(30'000)));
  }
}

awaitable<void> program(sim::env& on, model& know) {
  const auto opened = co_await log_type::open(on, know.directory, know.options);
  sim::simulation::require(opened.log != nullptr, "an empty log is corrupt");
  log_type& log = *opened.log;
  task_group tasks(on.get_executor());
  tasks.spawn(write(on, log, know));
  know.open = &log;
  know.reason = co_await log.failed();
  know.noticed_at = world_time(on);
  co_await tasks.join();
  know.open = nullptr;
  try {
    co_await log.close();
  } catch (const system_error&) {  // the staged records are lost
  }
}

void slip_with(sim::disk& disk, const model& know, slip what) {
  std::vector<std::pair<std::string, std::vector<std::byte>>> files;
  for (const std::string& each : disk.files()) files.emplace_back(each, *disk.bytes(each));
  const auto is_segment = [](const auto& file) { return file.first.ends_with(log_files::segment_suffix); };
  const std::string active = std::find_if(files.rbegin(), files.rend(), is_segment)->first;
  switch (what) {
    case slip::removed: return disk.lose(know.directory);
    case slip::removed_with_parent: return disk.lose("/data");
    case slip::emptied:
      for (const auto& [name, bytes] : files) disk.lose(name);
      return;
    case slip::replaced_by_empty: disk.lose(know.directory); return disk.make_directory(know.directory);
    case slip::replaced_by_copy:
      disk.lose(know.directory);
      for (const auto& [name, bytes] : files) disk.replace(name, bytes);
      return;
    case slip::lock_removed: return disk.lose(log_files::join(know.directory, log_files::lock));
    case slip::segment_removed: return disk.lose(active);
    case slip::segment_cut_short: return disk.replace(active, {});
  }
}

void run(sim::simulation& of) {
  sim::node& one = of.in().add_node("one");
  one.storage.make_directory("/data");
  const auto owner = std::make_shared<model>();
  model& know = *owner;
  of.keep(owner);
  sim::random_stream random = of.random("policy");
  know.options = drawn_log_options(of.random("log options"));
  know.options.sync = static_cast<sync_policy>(random.below(3));
  know.stops_writing = random.chance(0.5);
  one.start([&know](sim::env& on) { return program(on, know); });
  const auto is_writing = [&know] { return know.open && know.open->acked().index != 0; };
  sim::simulation::require(of.in().run_until(is_writing, 10s), "the log did not open");
  of.in().run_for(std::chrono::microseconds(random.below(3'000'000)));
  sim::simulation::require(!know.noticed_at, "a log reports its directory as lost although it exists");

  const std::uint64_t which = random.below(slips);
  slip_with(one.storage, know, static_cast<slip>(which));
  know.lost_at = of.in().elapsed();
  sim::simulation::require(of.in().run_until([&know] { return know.noticed_at.has_value(); }, 2s),
                           "a log does not notice that its directory is lost (D4), slip " + std::to_string(which));
  sim::simulation::require(know.reason == errc::directory_lost, "another reason is given: " + know.reason.message());
  sim::simulation::require(of.in().run_until([&one] { return !one.running(); }, 10s), "the program does not end");
  if (one.failure()) std::rethrow_exception(one.failure());
}

}  // namespace log_directory_scenario

sim::scenario lost_directory() {
  return {"log_directory", "the directory under a running log is removed, replaced or emptied",
          log_directory_scenario::run};
}

}  // namespace lockstep::scenarios
