// Three replicas in the simulator, with users who edit on all of them, under crashes, power losses, full disks,
// partitions and restored backups: `simulated_files [SEEDS [FIRST_SEED]]`. A single failing seed is shrunk to the
// faults that matter.
//
// The rule: after the faults all folders are equal, and every saved text is in them, unless a user or a power loss has
// taken it from a folder. A committed one can then be restored from the history.
//
// Afterwards one user at a time works while the node is off. Nothing conflicts with that work, so it must all stay.
//
// `simulated_files links` instead saves large files and bursts behind slow links, without faults.
#include "live_files/replica.hpp"
#include "live_files/simulation/memory_disk.hpp"
#include "live_files/simulation/memory_watcher.hpp"
#include "live_files/simulation/user.hpp"

#include <lockstep/base/program_arguments.hpp>
#include <lockstep/sim.hpp>

#include <iostream>

namespace lockstep::live_files {
namespace {

using namespace std::chrono_literals;

struct site {
  memory_disk disk;
  std::optional<user> editor;
  sim::node* computer = nullptr;
  replica* running = nullptr;
  memory_watcher* watching = nullptr;  // while it runs
  duration full_until{0};
  duration raced_at{-1};
};

awaitable<void> take_part(sim::env& env, site& at, node_id id, std::uint64_t log_bytes = 8192) {
  at.disk.wait_for_disk = [&env] { return sleep_for(env, std::chrono::microseconds(100 + env.random() % 20'000)); };
  replica_options options;
  options.id = id;
  options.unsynced_bytes = 8 * store::room_for(0);
  replica self(env, options, at.disk.users(), at.disk.state());
  memory_watcher watcher(self.space(), at.disk);
  raft::node_options joining;
  joining.cluster = default_cluster;
  joining.directory = "/raft";
  joining.members = {{1, "n1:8001"}, {2, "n2:8001"}, {3, "n3:8001"}};
  joining.snapshot_after_bytes = joining.keep_log_bytes = joining.log.segment_bytes = log_bytes;
  co_await self.open(joining, "/seen");
  server_options serving;
  serving.channel = self.member().hello();
  basic_server<sim::env> server(env, address(joining.members[id]), serving);
  self.member().serve_on(server);
  at.running = &self;
  at.watching = &watcher;
  const std::shared_ptr<void> at_end(nullptr, [&at](void*) { at.running = nullptr; });
  task_group running(env.get_executor());
  running.spawn(server.run());
  running.spawn(self.run());
  running.spawn(watcher.run());
  first_failure failure;
  co_await failure.of(running.join_passing_cancellation());
  co_await failure.of(self.close());  // a log that is still open must not be destroyed
  co_await failure.of(server.close());
  failure.rethrow();
}

class scenario {
 public:
  explicit scenario(sim::simulation& run) : run_(run), random_(run.random("users")) {}

  void play() {
    for (node_id id = 1; id <= 3; ++id) add_site(id);
    run_.on_fault = std::bind_front(&scenario::hit, this);
    sim::fault_plan_options faults;
    faults.lasts = 40s;
    // Each restart compares the whole folder, so a missed event shows only in the edits after the faults.
    const duration edits_last = faults.lasts + 5s;
    for (duration at{0}; at < edits_last; at += duration(random_.below(1'000'000'000 >> random_.below(12)))) {
      run_.in().at(at, [this] {
        site& where = sites_[random_.below(3)];
        if (!where.disk.is_full()) note(where, act(where));
      });
    }
    run_.chaos(faults);
    run_.calm();
    run_.in().run_for(std::max(edits_last - run_.in().elapsed(), duration(0)));
    is_calm_ = true;
    for (site& each : sites_) each.editor->close();
    settle();
    for (site& each : sites_) (void)each.running->space().contents.flush();  // as they do within a second
    check_texts();
    work_alone(sites_[random_.below(3)]);
    work_in_doubt(sites_[random_.below(3)]);
  }

 private:
  void settle() {
    (void)run_.in().run_until([this] { return !unfinished(); }, 300s);
    if (sites_[0].running) note_history();
    sim::simulation::require(unfinished());
    check_folders();
  }

  /// Leaves the user with a backup that is outdated, and with a file whose removal is committed.
  void prepare_absence(site& at) {
    at.editor->take_backup();
    note(at, at.editor->save("a"));
    note(at, at.editor->move_out());
    settle();
  }

  /// In the folder that the node knows, every change is an edit.
  void work_alone(site& at) {
    prepare_absence(at);
    run_.in().run_for(2s);  // the node's housekeeping ends an earlier repair
    at.computer->crash();
    if (random_.chance(0.2)) note(at, at.editor->restore_backup(false));
    for (std::uint64_t left = random_.below(12); left != 0; --left) note(at, at.editor->do_something());
    at.editor->close();
    const tree::items left = items_in(at.disk.users());
    at.computer->start();
    settle();
    if (left.empty()) return;  // an empty folder is filled again
    const tree::items now = items_in(at.disk.users());
    for (const auto& [path, is] : left)
      run_.require(now.contains(path) && now.at(path).looks_like(is), "offline work is undone at " + path);
    for (const auto& [path, is] : now) run_.require(left.contains(path), "no user has made " + path);
  }

  /// After a power loss or in a replaced folder, both the group's files and those that the node finds must stay.
  void work_in_doubt(site& at) {
    at.disk.sync_now();
    prepare_absence(at);
    const tree::items agreed = items_in(at.disk.users());
    if (random_.chance(0.5)) {
      at.computer->crash();
      note(at, at.editor->restore_backup(true));
    } else {
      at.computer->lose_power({});
      at.disk.sync_now();  // the folder is ahead of the journal
      at.disk.lose_power(random_);
    }
    note(at, at.editor->put_back());
    const tree::items found = items_in(at.disk.users());
    at.computer->start();
    settle();
    for (const tree::items* const each : {&agreed, &found}) {
      const std::set<content_hash> lost = missing_from(at.disk.users(), *each);
      for (const auto& [path, is] : *each)
        run_.require(is.size == 0 || !lost.contains(is.hash), "a version of " + path + " was dropped in doubt");
    }
  }

  void add_site(node_id id) {
    site& at = sites_[id - 1];
    const std::string name = "n" + std::to_string(id);
    at.editor.emplace(at.disk, ledger_, run_.random("user of " + name), [&at](const std::string& path, hint what) {
      if (at.running) at.watching->raise(path, what);
    });
    at.disk.now_ns = [this, &at] {
      return (sim::wall_begin + run_.in().elapsed() + at.computer->clock.wall_offset).count();
    };
    at.disk.is_full = [this, &at] { return !is_calm_ && run_.in().elapsed() < at.full_until; };
    // A user saves or removes at the worst moment, also at the name of a conflict copy.
    at.disk.before_move = [this, &at](const std::string& path) {
      if (is_calm_ || at.disk.is_full()) return;
      if (!parent_of(path).empty() && random_.chance(0.2)) remove_next(at, path);
      if (!random_.chance(0.05)) return;
      if (std::exchange(at.raced_at, run_.in().elapsed()) != run_.in().elapsed()) note(at, at.editor->save(path));
    };
    at.computer = &run_.add(name, [&at, id](sim::env& env) { return take_part(env, at, id); });
  }

  void remove_next(site& at, const std::string& path) {
    run_.in().at(run_.in().elapsed() + 1us, [this, &at, path] {
      if (!is_calm_) note(at, at.editor->remove(path));
    });
  }

  std::string act(site& at) {
    if (random_.chance(0.1)) at.editor->take_backup();
    if (!at.computer->running() && at.computer->index == restored_site_ && random_.chance(0.2))
      return at.editor->restore_backup(random_.chance(0.5));
    return at.editor->do_something();
  }

  void note(const site& at, const std::string& text) {
    sim::timeline_entry entry;
    entry.node = at.computer->name;
    entry.kind = "note";
    entry.text = text;
    if (run_.in().keep_timeline && !text.empty()) run_.in().note(std::move(entry));
  }

  void note_history() {
    for (const event& each : sites_[0].running->space().files.past().all()) {
      if (each.index <= noted_) continue;
      const auto text = each.after ? ledger_.saved.find(each.after->hash) : ledger_.saved.end();
      note(sites_[each.author - 1], "record " + std::to_string(each.index) + (each.after ? " puts " : " removes ") +
                                        each.path + (text == ledger_.saved.end() ? "" : ": " + text->second));
    }
    noted_ = sites_[0].running->space().on.applied();
  }

  void hit(const sim::fault_event& fault, const sim::node& target) {
    site& at = sites_[target.index];
    if (fault.family == sim::fault_family::disk_full) at.full_until = run_.in().elapsed() + fault.lasts;
    if (fault.family != sim::fault_family::power_loss) return;
    at.editor->close();
    const tree::items in_folder = items_in(at.disk.users());
    at.disk.lose_power(random_);
    // A copy at another path does not save the text: the group may have replaced that one already.
    ledger_.cut_off.merge(thinned_out_in(at.disk.users(), in_folder));
  }

  std::optional<std::string> unfinished() {
    for (const site& each : sites_) {
      const std::string& name = each.computer->name;
      if (!each.running) return name + " does not run: " + each.computer->failure_text();
      for (const auto& [path, why] : each.running->skipped()) return name + " skips " + path + ": " + why;
      if (each.watching->has_unread()) return name + " has events to read";
      if (each.running->to_send() != 0) return name + " has paths to send";
      if (each.running->incoming().waiting() != 0) return name + " has paths to place";
      if (each.running->space().on.applied() != sites_[0].running->space().on.applied()) return name + " is behind";
    }
    return std::nullopt;
  }

  void check_folders() {
    const tree& agreed = sites_[0].running->space().files.all();
    for (const site& each : sites_) {
      const tree::items found = items_in(each.disk.users());
      for (const auto& [path, is] : found) {
        run_.require(agreed.find(path) && agreed.find(path)->looks_like(is),
                     each.computer->name + " differs at " + path);
      }
      for (const auto& [path, is] : agreed.all())
        run_.require(found.contains(path), each.computer->name + " lacks " + path);
    }
  }

  void check_texts() {
    const machine& files = sites_[0].running->space().files;
    std::map<content_hash, std::uint64_t> committed;  // with the sizes
    for (const event& each : files.past().all()) {
      if (each.after) committed[each.after->hash] = each.after->size;
    }
    run_.require(!committed.empty(), "nothing was replicated");
    for (const auto& [hash, text] : ledger_.saved) {
      if (files.all().has_content(hash)) continue;
      // Before its commit, a text exists only in its own folder, where a user or a power loss can destroy it.
      const bool was_destroyed =
          ledger_.given_up.contains(hash) || ledger_.outside.contains(hash) || ledger_.cut_off.contains(hash);
      if (!committed.contains(hash)) {
        run_.require(was_destroyed || ledger_.discarded.contains(hash), text + " was never sent");
        continue;
      }
      run_.require(is_stored(hash, committed[hash]), text + " is not in the history");
      run_.require(was_destroyed, text + " has left the folders, and no user removed it");
    }
  }

  [[nodiscard]] bool is_stored(const content_hash& hash, std::uint64_t size) const {
    for (const site& each : sites_) {
      for (const file_ptr& file : each.running->contents().local_sources(hash)) {
        if (hash_of(as_bytes(read_start(*file, size))) == hash) return true;
      }
    }
    return false;
  }

  sim::simulation& run_;
  sim::random_stream random_;
  ledger ledger_;
  std::array<site, 3> sites_;
  // A placed content may exist only in the folders of a majority, so at most one site loses its folder.
  const std::uint64_t restored_site_ = random_.below(4);
  index_t noted_ = 0;  // the timeline has the records up to this one
  bool is_calm_ = false;
};

void edit_everywhere(sim::simulation& run) {
  const auto all = std::make_shared<scenario>(run);
  run.keep(all);
  all->play();
}

void start_on_links(sim::world& world, std::array<site, 3>& sites, std::uint64_t mbit, duration round_trip) {
  world.net().options.bytes_per_second = mbit * 125'000;
  world.net().options.latency = round_trip / 2;
  world.net().options.buffer_bytes = 32 << 20;
  for (node_id id = 1; id <= sites.size(); ++id) {
    site& at = sites[id - 1];
    at.disk.now_ns = [&world] { return (sim::wall_begin + world.elapsed()).count(); };
    at.disk.is_full = [] { return false; };
    at.disk.before_move = [](const std::string&) {};
    at.computer = &world.add_node("n" + std::to_string(id));
    at.computer->start([&at, id](sim::env& env) { return take_part(env, at, id, 64 << 20); });
  }
  world.run_for(20s);
}

/// The leader falls silent while it sends a file, as when TCP repairs a loss. @return whether it stays.
bool keeps_silent_leader(std::uint64_t mbit, duration round_trip, std::size_t file_bytes, duration silence) {
  std::array<site, 3> sites;
  sim::world world(1);
  start_on_links(world, sites, mbit, round_trip);
  const auto& core = sites[0].running->member().node().core();
  const auto term = core.term();
  const site& leader = sites.at(core.leader() - 1);
  leader.disk.users().create("file")->write(0, as_bytes(std::string(file_bytes, 'x')));
  leader.running->space().look_at("file", hint::written);
  world.run_for(2s);
  leader.computer->pause();
  world.run_for(silence);
  leader.computer->resume();
  world.run_for(3s);
  std::cout << silence / 1ms << " ms of silence at " << mbit << " Mbit/s: " << core.term() - term << " elections\n";
  return core.term() == term;
}

void save(const site& author, const std::string& name, std::size_t bytes) {
  author.disk.users().create(name)->write(0, as_bytes(name + std::string(bytes, 'x')));
  author.running->space().look_at(name, hint::written);
}

/// Saves files at a follower. They must cross each link once, at half its rate or more, and cause no election.
bool crosses_links(std::uint64_t mbit, duration round_trip, std::size_t files, std::size_t file_bytes) {
  std::array<site, 3> sites;
  sim::world world(1);
  start_on_links(world, sites, mbit, round_trip);
  const auto& core = sites[0].running->member().node().core();
  const auto term = core.term();
  const site &leader = sites.at(core.leader() - 1), &author = sites[core.leader() % sites.size()];
  const auto bytes_sent = [&] { return world.net().bytes_sent(*author.computer, *leader.computer); };
  save(author, "opens the connections and the session", largest_inside);
  world.run_for(20s);
  const std::uint64_t sent_before = bytes_sent();
  for (std::size_t i = 0; i < files; ++i) save(author, std::to_string(i), file_bytes);
  const std::size_t hops = file_bytes > largest_inside ? 1 : 2;  // a record goes to the leader, and comes back
  const duration plain = std::chrono::microseconds(hops * files * file_bytes * 8 / mbit);
  const duration limit = 2 * plain + 12 * round_trip;
  const auto has_all = [files](const site& at) { return at.disk.users().list("").size() > files; };
  duration took{0};
  for (; took < 2 * limit && !std::ranges::all_of(sites, has_all); took += 100ms) world.run_for(100ms);
  const std::uint64_t percent = (bytes_sent() - sent_before) * 100 / (files * file_bytes);
  std::cout << files << " x " << file_bytes << " bytes at " << mbit << " Mbit/s: " << took / 1ms << " ms of "
            << limit / 1ms << ", " << percent << " % of the bytes, " << core.term() - term << " elections\n";
  return took <= limit && percent <= 110 && core.term() == term;
}

/// The author dies while a node fetches many files from it. That node must soon get them from the third one.
bool leaves_dead_source() {
  constexpr std::size_t files = 50;
  std::array<site, 3> sites;
  sim::world world(1);
  start_on_links(world, sites, 1000, 60ms);
  const node_id leader = sites[0].running->member().node().core().leader();
  const site &author = sites[leader % sites.size()], &late = sites[(leader + 1) % sites.size()];
  world.net().limit_bandwidth(*author.computer, *late.computer, 125'000);
  for (std::size_t i = 0; i < files; ++i) save(author, std::to_string(i), 140'000);
  world.run_for(5s);
  author.computer->crash();
  duration took{0};
  for (; took < 30s && late.disk.users().list("").size() < files; took += 100ms) world.run_for(100ms);
  std::cout << "another source after " << took / 1ms << " ms\n";
  return took > 0s && took < 1s;
}

bool crosses_all_links() {
  const std::array passed{crosses_links(1, 20ms, 8, 1 << 20),          crosses_links(1, 100ms, 20, 100'000),
                          crosses_links(200, 300ms, 1, 24 << 20),      crosses_links(50, 300ms, 64, 140'000),
                          crosses_links(50, 300ms, 50, 100'000),       keeps_silent_leader(1, 20ms, 1 << 20, 3s),
                          keeps_silent_leader(1000, 300ms, 1, 1500ms), !keeps_silent_leader(1000, 1ms, 1 << 20, 800ms)};
  return leaves_dead_source() && std::ranges::count(passed, false) == 0;
}

}  // namespace
}  // namespace lockstep::live_files

int main(int argc, char** argv) try {
  using namespace lockstep;
  if (argc == 2 && std::string_view(argv[1]) == "links") return live_files::crosses_all_links() ? 0 : 1;
  const program_arguments given(argv + 1, argv + argc);
  sim::explore_options options;
  options.seeds = given.empty() ? 200 : given.number(0);
  options.shrink = options.seeds == 1;
  if (given.size() > 1) options.first_seed = given.number(1);
  const auto found = sim::explore({"live_files", "", &live_files::edit_everywhere}, options);
  std::cout << found.seeds << " seeds, " << found.failures << " failed\n";
  if (!found.failure) return 0;
  sim::text_trace_options shown;
  shown.messages = false;
  shown.most_lines = 5000;
  std::cout << sim::explain(*found.failure, shown);
  return 1;
} catch (const std::invalid_argument& error) {
  std::cerr << "simulated_files [SEEDS [FIRST_SEED]]: " << error.what() << "\n";
  return 2;
}
