// Atomic groups in a log and in its mirror. Both drop their beginnings, and one of them rots and is repaired.
#include "scenarios.hpp"

#include "lockstep/catchup.hpp"
#include "lockstep/catchup/mirror.hpp"
#include "lockstep/log/file_cursor.hpp"
#include "lockstep/rpc/serve.hpp"

#include <array>

namespace lockstep::scenarios {
namespace log_groups_scenario {

using log_type = basic_append_log<sim::env>;
using payloads = std::vector<std::string>;
constexpr std::size_t original = 0, mirrored = 1;
constexpr const char* log_path = "/log";

struct side {
  log_options options;
  index_t safe = 0;  // no crash may lose the records up to this one
  index_t base = 0;
  std::array<position, 2> read;  // by this incarnation's cursor and file_cursor
};

struct model {
  explicit model(sim::simulation& of) : run(of), random(of.random("groups")) {}

  sim::simulation& run;
  sim::random_stream random;
  std::array<side, 2> sides;
  std::map<std::uint64_t, payloads> groups;   // all that were appended, by their last chains
  std::map<index_t, position> ends{{0, {}}};  // of the groups that the original has not lost
  index_t highest = 0;                        // also counts lost records
  index_t goal = std::numeric_limits<index_t>::max();
  std::size_t rotting = random.below(2);
  index_t last_rotten = 0;
  bool is_calm = false;

  void require_whole(const position& at, const char* what) const {
    if (at.index == 0 || groups.contains(at.chain)) return;
    throw sim::requirement_failed(what + (" is inside a group, at record " + std::to_string(at.index)));
  }
  [[nodiscard]] bool is_kept(const position& at) const { return ends.contains(at.index) && ends.at(at.index) == at; }
  [[nodiscard]] duration pause(std::uint64_t most_ms) { return std::chrono::milliseconds(random.between(1, most_ms)); }
};

std::size_t payload_bytes(index_t index) { return index % 7 == 0 ? 0 : index * 379 % 900; }

// Only the last record is random, so that a lost group and its replacement begin alike.
void append_group(model& in, log_type& log) {
  payloads group;
  const index_t first = log.last().index + 1;
  const index_t last = first + (in.random.chance(0.3) ? 0 : in.random.below(9));
  for (index_t index = first; index <= last; ++index) group.emplace_back(payload_bytes(index), '.');
  group.back() += std::to_string(in.random());
  std::vector<bytes_view> views(group.size());
  for (std::size_t i = 0; i != group.size(); ++i) views[i] = as_bytes(group[i]);
  try {
    const position end = first == last ? log.append(1, views[0]) : log.append_all(1, views);
    in.groups[end.chain] = group;
    in.ends[last] = end;
    in.highest = std::max(in.highest, last);
  } catch (const system_error& error) {
    in.run.require(log.last().index < first, "a refused group has left records");
    if (error.code() != errc::overloaded && !is_disk_full(error.code())) throw;
  }
}

awaitable<void> write(sim::env& env, model& in, log_type& log) {
  while (log.last().index < in.goal) {
    co_await sleep_for(env, in.pause(200));
    append_group(in, log);
  }
  co_await log.sync();
}

template <class Cursor>
awaitable<void> read(sim::env& env, model& in, log_type& log, std::function<Cursor()> from_start, position& reached) {
  for (;;) {
    try {
      reached = log.base();
      Cursor reader = from_start();
      for (payloads group;;) {
        const record_batch batch = reader.try_next(in.random.between(1, 3000));
        for (const record each : batch) {
          group.emplace_back(lockstep::as_text(each.payload));
          if (!each.ends_group()) continue;
          const position end = each.position();
          in.run.require(end.index == reached.index + group.size(), "a reader has skipped or repeated records");
          in.run.require(in.groups[end.chain] == std::exchange(group, {}), "a reader got a group that was not written");
          reached = end;
        }
        if (!batch.empty()) continue;
        in.run.require(group.empty(), "a reader sees only a part of a group");
        co_await sleep_for(env, in.pause(300));
      }
    } catch (const system_error& error) {
      if (is_cancelled(error.code()) || log.failure()) throw;
      const bool is_expected = error.code() == errc::compacted ||
                               (error.code() == errc::diverged && log.options().sync != sync_policy::always) ||
                               (error.code() == errc::corrupt && in.last_rotten != 0);
      in.run.require(is_expected, std::string("a reader failed: ") + error.what());
    }
    co_await sleep_for(env, 500ms);
  }
}

awaitable<void> watch(sim::env& env, model& in, std::size_t i, log_type& log) {
  while (!log.failure()) {
    for (const position& edge : {log.base(), log.active_base(), log.synced(), log.acked(), log.last()})
      in.require_whole(edge, "an edge of an open log");
    const position safe = log.options().sync == sync_policy::always ? log.acked() : log.synced();
    if (i == original || (in.is_kept(safe) && safe.index <= in.sides[original].safe)) in.sides[i].safe = safe.index;
    co_await sleep_for(env, in.pause(60));
  }
  throw system_error(log.failure());
}

// Flips a bit of a record that both sides have. Damage after the stored watermark would pass for a torn tail.
awaitable<void> rot(sim::env& env, model& in, log_type& log) {
  const index_t after = std::max(in.last_rotten, log.base().index), last = in.sides[mirrored].safe;
  if (after >= last) co_return;
  co_await log.sync_watermark();
  const index_t index = in.random.between(after + 1, last);
  const lockstep::detail::segment_files<sim::env> files(env, log_path);
  const auto at = files.locate(position{1, index - 1, 0});
  if (!at || in.is_calm) co_return;
  in.last_rotten = index;
  sim::node& machine = *in.run.in().nodes()[in.rotting];
  in.run.tell("record " + std::to_string(index) + " of the " + machine.name + " rots");
  machine.storage.flip_bit(files.path_of(at->segment),
                           at->offset + in.random.below(log_format::record_bytes(payload_bytes(index))));
}

// The intact side keeps all that the rotting side may need.
awaitable<void> age(sim::env& env, model& in, std::size_t i, log_type& log) {
  for (;;) {
    co_await sleep_for(env, in.pause(1000));
    if (in.is_calm) co_return;
    const index_t unneeded = i == in.rotting ? in.sides[mirrored].safe : in.sides[in.rotting].base;
    const index_t first = co_await log.compact_prefix(in.random.below(unneeded + 1) + 1);
    in.sides[i].base = first - 1;
    if (first > 1) in.run.cover("dropped prefix");
    if (i == in.rotting && in.random.chance(0.3)) co_await rot(env, in, log);
  }
}

awaitable<std::exception_ptr> try_to_open(sim::env& env, model& in, std::size_t i, std::unique_ptr<log_type>& log) {
  auto opened = co_await log_type::open(env, log_path, in.sides[i].options);
  if (!opened.log) {
    in.run.require(i == in.rotting && in.last_rotten != 0, "an undamaged log is corrupt: " + opened.report.reason);
    co_return std::make_exception_ptr(system_error(errc::corrupt, opened.report.reason));
  }
  log = std::move(opened.log);
  if (opened.report.reason.find("atomic group") != std::string::npos) in.run.cover("torn group");
  in.require_whole(log->last(), "the end of a recovered log");
  in.run.require(log->last().index >= in.sides[i].safe, "a durable group is lost");
  if (i == original) {
    in.run.require(in.is_kept(log->last()), "a lost group has returned");
    in.ends.erase(in.ends.upper_bound(log->last().index), in.ends.end());
  }
  co_return nullptr;
}

awaitable<std::unique_ptr<log_type>> open_mended(sim::env& env, model& in, std::size_t i, address where) {
  mend_options<sim::env> mending("/");
  mending.hello.purpose = "log";
  mending.hello.idle_timeout = 5s;
  mending.enough = 2;  // so that it never starts empty
  mending.asks_followers = i == original;
  if (i == original) mending.serves_at = where;
  if (i == mirrored) mending.sources["original"] = [&] { return dial_channel(env, where, mending.hello, 1s); };
  std::unique_ptr<log_type> log;
  const open_attempt attempt = [&] { return try_to_open(env, in, i, log); };
  const std::uint64_t repairs = co_await open_or_mend(env, mending, attempt);
  if (repairs != 0) in.run.cover("repair at start");
  co_return log;
}

awaitable<void> ship(sim::env& env, model& in, log_type& log, log_repairs& repairs, address where) {
  // A mirror does not follow a log with which it has nothing in common.
  while (log.last().index == 0) co_await sleep_for(env, 50ms);
  co_await log.sync();
  source_options options;
  options.scrubber = &repairs;
  options.max_batch_bytes = std::size_t{256} << in.random.below(7);
  basic_source<sim::env> source(env, log, options);
  co_await serve(env, where, served_as("log", source));
}

awaitable<void> follow(sim::env& env, model& in, log_type& log, log_repairs& repairs, const address& where) {
  catchup::mirror_options options;
  options.scrubber = &repairs;
  if (in.random.chance(0.3)) options.mode = catchup::mode::pull;
  if (log.options().sync != sync_policy::always) options.on_divergence = repair::save_and_truncate;
  options.on_event = [&in](const member_event& event) {
    in.run.tell(event.text);
    if (event.text.find("are saved in") != std::string::npos) in.run.cover("divergence");
  };
  return catchup::mirror(env, log, where, options);
}

awaitable<void> take_part(sim::env& env, model& in, std::size_t i) {
  const address where("original", 1);
  side& own = in.sides[i];
  own.read = {};
  const std::unique_ptr<log_type> log = co_await open_mended(env, in, i, where);
  scrub_options scrubbing;
  scrubbing.pause = 2s;
  scrubbing.on_repaired = [&in](index_t, index_t) { in.run.cover("scrub"); };
  basic_scrubber<sim::env> scrubs(env, *log, scrubbing);
  const visibility seen = in.random.chance(0.5) ? visibility::staged : visibility::durable;
  const std::function in_memory = [&] { return basic_cursor<sim::env>(*log, log->first_index(), seen); };
  const std::function in_files = [&] { return basic_file_cursor<sim::env>(env, log_path, log->first_index()); };
  task_group running(env.get_executor());
  running.spawn(scrubs.run());
  running.spawn(watch(env, in, i, *log));
  running.spawn(age(env, in, i, *log));
  running.spawn(read(env, in, *log, in_memory, own.read[0]));
  running.spawn(read(env, in, *log, in_files, own.read[1]));
  if (i == original) running.spawn(write(env, in, *log));
  if (i == original) running.spawn(ship(env, in, *log, scrubs, where));
  if (i == mirrored) running.spawn(follow(env, in, *log, scrubs, where));
  first_failure failure;
  co_await failure.of(running.join());
  co_await failure.of(log->close());
  failure.rethrow();
}

// Few of the planned faults tear a group.
void lose_power_during_a_sync(model& in) {
  const std::size_t appended = in.groups.size();
  (void)in.run.in().run_until([&] { return in.groups.size() > appended + 1; }, 5s);
  in.run.in().run_for(100us);
  sim::node& machine = *in.run.in().nodes()[original];
  machine.lose_power(sim::power_cut::seeded(in.random()));
  machine.start();
}

void require_all_read(model& in, const std::string& when) {
  const auto has_all = [&] {
    const position last = in.ends.rbegin()->second;
    const std::array all{last, last};
    return last.index >= in.goal && in.sides[original].read == all && in.sides[mirrored].read == all;
  };
  in.run.require(in.run.in().run_until(has_all, 120s), "a reader lacks groups " + when);
}

void play(sim::simulation& run) {
  const auto in = std::make_shared<model>(run);
  run.keep(in);
  draw_slow_links(run);
  const sync_policy policy = std::array{sync_policy::always, sync_policy::always, sync_policy::interval,
                                        sync_policy::never}[in->random.below(4)];
  for (const std::size_t i : {original, mirrored}) {
    const std::string name = i == original ? "original" : "mirror";
    in->sides[i].options = drawn_log_options(run.random(name));
    // A file_cursor sees only synced records, and only the writer calls sync().
    in->sides[i].options.sync = i == mirrored && policy == sync_policy::never ? sync_policy::interval : policy;
    sim::node& machine = run.add(name, [&all = *in, i](sim::env& env) { return take_part(env, all, i); });
    machine.disk_time.extra = in->pause(40);  // so that the power often fails during a sync
  }
  sim::fault_plan_options faults;
  faults.lasts = 10s;
  faults.longest = 1s;
  faults.often = 3;
  run.chaos(faults);
  run.calm();
  for (int i = 0; i != 10; ++i) lose_power_during_a_sync(*in);
  in->is_calm = true;
  in->goal = in->highest + 1;
  require_all_read(*in, "after the faults");
  for (const std::size_t i : {original, mirrored}) {
    run.in().nodes()[i]->lose_power(sim::power_cut::seeded(in->random()));
    in->sides[i].read = {};
  }
  run.calm();
  require_all_read(*in, "after the last power loss");
}

}  // namespace log_groups_scenario

sim::scenario atomic_groups() {
  return {"log_groups", "atomic groups stay whole in a log and its mirror, through compaction and repairs",
          &log_groups_scenario::play};
}

}  // namespace lockstep::scenarios
