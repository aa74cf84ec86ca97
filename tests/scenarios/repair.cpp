// Damaged and lost files of sequencer members, and of catch-up's sources and followers. The seed chooses one case.
// raft_slips.cpp has those of Raft.
#include "scenarios.hpp"

#include "lockstep/catchup.hpp"
#include "lockstep/rpc/link.hpp"
#include "lockstep/sequencer/member.hpp"

#include <algorithm>
#include <array>

namespace lockstep::scenarios {
namespace repair_scenario {

void until(sim::simulation& run, const std::string& what, const std::function<bool()>& holds) {
  sim::simulation::require(run.in().run_until(holds, 60s), "timed out waiting until: " + what);
}

log_options small_and_cold() {
  log_options log;
  log.segment_bytes = 32 << 10;
  log.reserve_bytes = log.segment_bytes;  // allows direct writes
  log.prewrite_bytes = 0;
  log.chunk_bytes = 1 << 10;
  log.hot_tail_bytes = 0;
  return log;
}

std::string first_segment(const std::string& log) { return file_paths::join(log, log_files::segment_name(1)); }

// Damages one bit or a range, in the given third of the first segment's records.
void damage(sim::simulation& run, std::size_t machine, const std::string& log, std::size_t third) {
  sim::random_stream random = run.random("damage " + std::to_string(third));
  const std::uint64_t from = log_format::segment_header_bytes + 500 + third * 6000 + random.below(2000);
  const std::uint64_t count = random.chance(0.6) ? 1 : random.between(2, 2000);
  for (std::uint64_t at = from; at < from + count; ++at)
    run.in().nodes()[machine]->storage.flip_bit(first_segment(log), at);
}

// --- the sequencer

using member_type = sequencer::basic_member<sim::env>;
constexpr const char* order_log = "/data/order/log";

struct place final : sequencer::receiver {
  void deliver(const sequencer::delivered& next) override {
    texts.emplace_back(lockstep::as_text(next.message.payload));
  }

  member_type* self = nullptr;
  std::vector<std::string> texts;
  std::string loses;  // this path disappears before the next start
};

struct group {
  explicit group(sim::simulation& of) : run(of) {}

  sim::simulation& run;
  std::array<place, 3> places;
  duration scrub_pause{0};
  std::size_t to_say = 0;
  std::uint64_t said = 0;
  std::vector<std::string> ordered;

  [[nodiscard]] sim::node& machine(std::size_t i) const { return *run.in().nodes()[i]; }
  void order(std::size_t count) {
    to_say = count;
    const std::size_t wanted = ordered.size() + count;
    until(run, "messages are ordered", [&] { return ordered.size() >= wanted; });
  }
  void all_have_everything() {
    order(3);
    until(run, "every member has what was ordered, and is ready", [&] {
      return std::ranges::all_of(places, [&](const place& each) {
        return each.self && each.texts == ordered && each.self->node().status().not_ready.empty();
      });
    });
  }
};

// The second member says all messages.
awaitable<void> talk(sim::env& on, group& in, member_type& self) {
  for (;;) {
    co_await sleep_for(on, 5ms);
    if (in.to_say == 0) continue;
    --in.to_say;
    std::string text = std::to_string(++in.said) + " ";
    text.resize(400, '.');
    const sequencer::outcome done = co_await self.say(as_bytes(text));
    if (done.ordered()) in.ordered.push_back(text);
  }
}

awaitable<void> take_part(sim::env& on, group& in, std::size_t i) {
  place& here = in.places[i];
  here.texts.clear();
  error_code ec;
  if (!here.loses.empty()) on.rename(std::exchange(here.loses, ""), "/gone", ec);
  sequencer::member_options options("repair", i + 1, {{1, {"n1", 7000}}, {2, {"n2", 7000}}, {3, {"n3", 7000}}});
  options.directory = "/data";
  options.on_event = [&on](const member_event& it) { on.note(it.text); };
  options.ordering.log = small_and_cold();
  options.ordering.max_batch_bytes = 1000;
  options.ordering.checkpoint_after = std::uint64_t{1} << in.run.random("checkpoints").below(10);
  options.ordering.scrub_pause = in.scrub_pause;
  const std::unique_ptr<member_type> self = co_await member_type::open(on, options, here);
  struct shown {
    place& at;
    ~shown() { at.self = nullptr; }
  } const seen{here};
  here.self = self.get();
  server_options serving;
  serving.channel = self->hello();
  basic_server<sim::env> server(on, options.members.at(i + 1), serving);
  self->serve_on(server);
  task_group running(on.get_executor());
  running.spawn(server.run());
  running.spawn(self->run());
  if (i == 1) running.spawn(talk(on, in, *self));
  first_failure failure;
  co_await failure.of(running.join());
  co_await failure.of(self->close());
  failure.rethrow();
}

// Member 3 leads.
void start(group& in) {
  for (std::size_t i = 0; i < 3; ++i) {
    in.run.add("n" + std::to_string(i + 1), [&in, i](sim::env& on) { return take_part(on, in, i); });
  }
  in.order(in.run.random("messages").between(50, 150));  // the first segment may be sealed
  in.all_have_everything();
}

// Only members 2 and 3 have the last messages.
void leave_first_behind(group& in) {
  start(in);
  in.machine(0).crash();
  in.order(30);
}

// Members 1 and 2 must wait for member 3, which has the only copy of those messages.
void go_on_without_leader(group& in) {
  in.machine(0).start();
  in.run.in().run_for(15s);
  in.machine(2).start();
  in.all_have_everything();
}

void files_are_removed(group& in, const std::string& path) {
  leave_first_behind(in);
  in.machine(2).crash();
  in.machine(1).crash();
  in.machine(1).storage.lose("/data/order/delivered");  // as after a power loss
  in.places[1].loses = path;
  in.machine(1).start();
  until(in.run, "the member knows of its loss",
        [&] { return in.places[1].self && in.places[1].self->node().status().refills; });
  go_on_without_leader(in);
}

// Only the leader knows of the loss, and it fails before the refill is complete.
void a_disk_is_replaced(group& in) {
  leave_first_behind(in);
  const epoch_t epoch = in.places[2].self->node().status().epoch;
  in.machine(1).crash();
  in.run.in().run_for(500ms);
  in.places[1].loses = "/data";
  in.machine(1).start();
  const auto refills = [&] { return in.places[1].self && in.places[1].self->node().status().refills; };
  const index_t last = in.places[2].self->node().log().last().index;
  const auto stored = [&] { return in.places[1].self ? in.places[1].self->node().log().last().index : 0; };
  until(in.run, "the member fetches", [&] { return stored() != 0; });
  in.run.in().net().delay(in.machine(1), in.machine(2), 150ms);  // so that a reminder comes before the last records
  until(in.run, "the member knows of its loss", refills);
  in.run.in().net().delay(in.machine(1), in.machine(2), 0ms);
  // That delay may have cost the leader its lease. Its next takeover then needs the first member.
  const auto takes_over = [&] { return in.places[2].self->node().status().epoch != epoch; };
  until(in.run, "the refill has begun", [&] { return !refills() || in.places[1].texts.size() >= 5 || takes_over(); });
  sim::simulation::require(refills() || stored() >= last,
                           "a refill has ended without what the member had acknowledged");
  in.machine(2).crash();
  go_on_without_leader(in);
}

void all_logs_are_damaged(group& in, bool while_running) {
  if (while_running) in.scrub_pause = 2s;
  start(in);
  for (std::size_t i = 0; i < 3; ++i) {
    if (!while_running) in.machine(i).crash();
    damage(in.run, i, order_log, i);
    if (!while_running) in.machine(i).start();
  }
  until(in.run, "each log is repaired", [&] {
    return std::ranges::all_of(in.places,
                               [](const place& each) { return each.self && each.self->node().status().repairs != 0; });
  });
  in.all_have_everything();
}

void the_leaders_log_is_damaged(group& in) {
  start(in);
  in.machine(0).crash();
  damage(in.run, 2, order_log, 0);
  in.places[0].loses = order_log;
  in.machine(0).start();
  in.all_have_everything();
}

void a_log_is_beyond_repair(group& in) {
  start(in);
  in.machine(0).crash();
  sim::disk& disk = in.machine(0).storage;
  const std::vector<std::byte> whole = *disk.bytes(first_segment(order_log));
  disk.replace(first_segment(order_log), bytes_view(whole).first(in.run.random("cut").below(70)));  // inside its header
  in.machine(0).start();
  in.all_have_everything();
  sim::simulation::require(disk.bytes(first_segment("/data/order/damaged-1/log")).has_value(),
                           "a damaged log was not kept");
}

void run_sequencer(sim::simulation& of, std::uint64_t which) {
  const auto in = std::make_shared<group>(of);
  of.keep(in);
  if (which == 0) files_are_removed(*in, order_log);
  if (which == 1) files_are_removed(*in, "/data/order");
  if (which == 2) a_disk_is_replaced(*in);
  if (which == 3 || which == 4) all_logs_are_damaged(*in, which == 4);
  if (which == 5) the_leaders_log_is_damaged(*in);
  if (which == 6) a_log_is_beyond_repair(*in);
}

// --- catch-up

using log_type = basic_append_log<sim::env>;

// The first node is the source.
struct copies {
  explicit copies(sim::simulation& of) : run(of) {}

  sim::simulation& run;
  duration scrub_pause{0};
  std::array<position, 3> last{};
  std::array<std::uint64_t, 3> repairs{};

  void have_all(std::size_t i) {
    until(run, "a follower has all records", [&] { return last[0].index == 200 && last[i] == last[0]; });
  }
};

awaitable<std::unique_ptr<log_type>> written_log(sim::env& on, std::string directory, index_t records, char filler) {
  const log_options options = small_and_cold();
  auto opened = co_await log_type::open(on, directory, options);
  for (index_t index = 1; index <= records; ++index) {
    const std::string payload(400, index <= 10 ? '.' : filler);
    (void)opened.log->append(1, as_bytes(payload));
    co_await opened.log->durable(index);
  }
  co_return std::move(opened.log);
}

awaitable<void> show(sim::env& on, copies& in, std::size_t i, log_type& log, basic_scrubber<sim::env>& scrubber) {
  for (;;) {
    in.last[i] = log.acked();
    in.repairs[i] = scrubber.repairs();
    co_await sleep_for(on, 20ms);
  }
}

awaitable<void> keep_copy(sim::env& on, copies& in, std::size_t i) {
  const auto log = co_await written_log(on, "/log", i == 0 ? 200 : 0, '.');
  scrub_options scrubbing;
  scrubbing.pause = in.scrub_pause;
  basic_scrubber<sim::env> scrubber(on, *log, scrubbing);
  source_options shipping;
  shipping.scrubber = &scrubber;
  basic_source<sim::env> source(on, *log, shipping);
  basic_server<sim::env> server(on, address("0.0.0.0", 7000), server_options());
  server.on("log", [&](basic_channel<sim::env>& to) { return source.serve(to); });

  follower_events unheard;
  follower_options following;
  following.scrubber = &scrubber;
  if (in.run.random("mode").chance(0.5)) following.mode = catchup::mode::pull;
  basic_follower<sim::env> follower(on, *log, unheard, following);
  link_options linking;
  linking.channel.purpose = "log";
  basic_link<sim::env> link(on, address("n1", 7000), linking,
                            [&](basic_channel<sim::env>& from) { return follower.run(from); });
  task_group running(on.get_executor());
  running.spawn(scrubber.run());
  running.spawn(i == 0 ? server.run() : link.run());
  running.spawn(show(on, in, i, *log, scrubber));
  co_await running.join();
}

void add(copies& in, std::size_t i) {
  in.run.add("n" + std::to_string(i + 1), [&in, i](sim::env& on) { return keep_copy(on, in, i); });
  in.have_all(i);
}

void the_source_is_damaged(copies& in) {
  add(in, 0);
  add(in, 1);
  damage(in.run, 0, "/log", 0);
  add(in, 2);
}

void all_copies_are_damaged(copies& in) {
  in.scrub_pause = 2s;
  for (std::size_t i = 0; i < 3; ++i) add(in, i);
  const auto first_of = [&](std::size_t i) { return in.run.in().nodes()[i]->storage.bytes(first_segment("/log")); };
  const std::array<std::optional<std::vector<std::byte>>, 3> before{first_of(0), first_of(1), first_of(2)};
  for (std::size_t i = 0; i < 3; ++i) {
    damage(in.run, i, "/log", i);
    in.run.in().nodes()[i]->storage.flip_bit(first_segment("/log"), 20);
  }
  until(in.run, "each file has its bytes again", [&] {
    return in.repairs[0] * in.repairs[1] * in.repairs[2] != 0 && first_of(0) == before[0] && first_of(1) == before[1] &&
           first_of(2) == before[2];
  });
}

awaitable<std::exception_ptr> try_to_open(sim::env& on, position& last) {
  const log_options options = small_and_cold();
  const auto opened = co_await log_type::open(on, "/log", options);
  if (!opened.log) co_return std::make_exception_ptr(system_error(errc::corrupt, opened.report.reason));
  last = opened.log->last();
  co_await opened.log->close();
  co_return nullptr;
}

awaitable<void> mend_from_followers(sim::env& on, copies& in) {
  mend_options<sim::env> options("/");
  options.asks_followers = true;
  options.serves_at = address("0.0.0.0", 7000);
  options.hello.purpose = "log";
  const open_attempt attempt = [&] { return try_to_open(on, in.last[0]); };
  in.repairs[0] = co_await open_or_mend(on, options, attempt);
}

awaitable<void> ask_for_status(sim::env& on, std::string& refusal) {
  channel_options hello;
  hello.purpose = "service";
  for (const address source("n1", 7000);; co_await sleep_for(on, 50ms)) {
    try {
      (void)co_await dial_channel(on, source, hello, 1s);
    } catch (const system_error& error) {
      if (error.code() == errc::unknown_method) refusal = error.what();
    }
  }
}

void the_source_is_damaged_while_it_is_stopped(copies& in) {
  add(in, 0);
  add(in, 1);
  sim::node& source = *in.run.in().nodes()[0];
  source.crash();
  std::string newest;  // a start reads the records of no other segment
  for (const std::string& path : source.storage.files()) {
    if (path.ends_with(".seg")) newest = std::max(newest, path);
  }
  source.storage.flip_bit(newest, log_format::segment_header_bytes + in.run.random("byte").below(400));
  in.last[0] = position();
  sim::node& follower = *in.run.in().nodes()[1];
  follower.crash();
  source.start([&in](sim::env& on) { return mend_from_followers(on, in); });
  std::string refusal;
  in.run.add("operator", [&refusal](sim::env& on) { return ask_for_status(on, refusal); });
  until(in.run, "the source says why it serves no client",
        [&] { return refusal.find("damaged files") != refusal.npos; });
  in.run.in().nodes()[2]->crash();
  follower.start();
  until(in.run, "the source is repaired", [&] { return in.repairs[0] != 0 && in.last[0] == in.last[1]; });
}

struct copy_in_files final : log_copy {
  explicit copy_in_files(sim::env& on) : log_copy("another log"), files(on, "/other") {}
  awaitable<byte_buffer> records_after(position before) override { co_return files.intact_after(before, 200, 1000); }
  lockstep::detail::segment_files<sim::env> files;
};

// The other log has an intact record in the damaged one's place, but a different one.
awaitable<void> repair_from_diverged(sim::env& on, sim::simulation& run, index_t& damaged) {
  const auto log = co_await written_log(on, "/log", 200, 'a');
  const auto other = co_await written_log(on, "/other", 200, 'b');
  run.in().nodes()[0]->storage.flip_bit(first_segment("/log"),
                                        log_format::segment_header_bytes + 10 * log_format::record_bytes(400) + 50);
  scrub_options options;
  options.copies = [&on] { return log_copies{std::make_shared<copy_in_files>(on)}; };
  options.on_lost = [&damaged](index_t index) { damaged = index; };
  basic_scrubber<sim::env> scrubber(on, *log, options);
  scrubber.suspect(11);
  co_await scrubber.run();
}

void a_copy_has_diverged(sim::simulation& run) {
  const auto damaged = std::make_shared<index_t>(0);
  run.keep(damaged);
  run.add("n1", [&run, &found = *damaged](sim::env& on) { return repair_from_diverged(on, run, found); });
  until(run, "the damage is reported", [&] { return *damaged != 0; });
  sim::simulation::require(*damaged == 11, "a record was replaced by that of another history");
}

void run(sim::simulation& of) {
  const std::uint64_t which = of.random("case").below(10);
  if (which < 7) return run_sequencer(of, which);
  if (which == 7) return a_copy_has_diverged(of);
  const auto in = std::make_shared<copies>(of);
  of.keep(in);
  const bool is_stopped = of.random("stopped").chance(0.4);
  if (which == 8 && is_stopped) the_source_is_damaged_while_it_is_stopped(*in);
  if (which == 8 && !is_stopped) the_source_is_damaged(*in);
  if (which == 9) all_copies_are_damaged(*in);
}

}  // namespace repair_scenario

sim::scenario repairs() {
  return {"repair", "the logs of sequencer members and of catch-up are damaged or lost, and are repaired",
          &repair_scenario::run};
}

}  // namespace lockstep::scenarios
