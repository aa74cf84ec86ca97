// A machine of `lifetime`. Its supervisor restarts the member for as long as the operator wants it to run.
#pragma once

#include "checker.hpp"

#include <functional>

namespace lockstep::scenarios::lifetime_scenario {

inline constexpr const char* cluster_name = "office";
inline constexpr const char* data_directory = "/data";
inline constexpr node_id machine_count = 7;

using address_list = std::map<node_id, std::string>;
using file_copies = std::map<std::string, std::vector<std::byte>>;

inline std::string address_of(node_id id, bool has_moved) {
  return "n" + std::to_string(id) + (has_moved ? ":2" : ":1");
}

inline duration up_to(sim::random_stream& random, duration most) {
  return duration(static_cast<duration::rep>(random.below(static_cast<std::uint64_t>(most.count()))));
}

template <class T>
std::vector<T> shuffled(sim::random_stream& random, std::vector<T> all) {
  for (std::size_t left = all.size(); left > 1; --left) std::swap(all[left - 1], all[random.below(left)]);
  return all;
}

/// The same on all machines.
struct settings {
  raft::node_options node;
  raft::member_options member;
  server_options server;
  bool is_on_disk = false;
};

class machine {
 public:
  using tool = std::function<awaitable<void>(sim::env&)>;

  /// What was done to the present disk.
  struct disk_past {
    bool is_used = false;
    bool is_damaged = false;
    bool may_refuse = false;  ///< the manual lets the member refuse this directory for good
    bool has_refused = false;
    bool has_old_watermark = false;  ///< it has lost power since the member's last start
    unsigned sealed_version = 0;     ///< the operator has seen a snapshot of this version
    duration sealed_at{};
  };

  machine(sim::simulation& run, const settings& with, node_id its_id, const std::string& name)
      : id(its_id), host(run.in().add_node(name)), world_(run.in()), settings_(with) {
    run.run(host, [this](sim::env& on) { return boot(on); });
  }
  machine(const machine&) = delete;

  const node_id id;
  sim::node& host;
  build code;
  address_list founders;  ///< empty: it starts with join()
  bool has_moved = false;
  database stored;
  disk_past past;
  std::string last_stop;            ///< why the member has last stopped by itself
  std::function<void()> on_opened;  ///< called just before is_up() becomes true
  std::function<void(raft::session_id)> on_session_end;

  [[nodiscard]] std::string where() const { return address_of(id, has_moved); }
  [[nodiscard]] bool is_on() const { return is_on_; }
  [[nodiscard]] bool is_up() const { return !process_.expired(); }
  /// @pre is_up()
  [[nodiscard]] raft::node_status status() const { return process_.lock()->node.status(); }
  /// @pre is_up()
  [[nodiscard]] office& state() const { return process_.lock()->state; }

  void start() {
    is_on_ = past.is_used = true;
    reboot();
  }
  void kill() {
    is_on_ = false;
    reboot();
  }
  void cut_power(std::uint64_t seed) {
    host.lose_power(sim::power_cut::seeded(seed));
    note_power_loss();
    kill();
  }
  void note_power_loss() {
    stored.committed = stored.durable;
    past.has_old_watermark = true;
    if (world_.elapsed() < past.sealed_at + 500ms) past.sealed_version = 0;  // the marker follows the snapshot
  }
  /// Lets the member hand over and close its files. kill() or cut_power() must follow.
  void shut_down(duration patience) {
    is_on_ = false;
    in_process([](process& it) { it.tasks.cancel(); });
    (void)world_.run_until([this] { return !is_up(); }, patience);
  }
  void request_snapshot() {
    in_process([](process& it) { it.tasks.spawn(take_snapshot(it.node)); });
  }

  /// Runs a tool instead of the member, and again after each crash. @return its error; empty: it has succeeded.
  /// @param crash_after  not 0: interrupts it once.
  std::string run_tool(tool work, duration crash_after = 0s) {
    tool_ = std::move(work);
    tool_error_.reset();
    kill();
    const auto has_ended = [this] { return tool_error_.has_value(); };
    if (crash_after != 0s && !world_.run_until(has_ended, crash_after)) cut_power(world_.events());
    if (!world_.run_until(has_ended, 2min)) fail("a tool hangs on " + host.name);
    kill();
    return *tool_error_;
  }

  // --- the disk

  void wipe() {
    kill();
    host.storage.on_operation({});
    erase(data_directory);
    stored = {};
    past = {};
    founders.clear();
    last_stop.clear();
  }
  [[nodiscard]] file_copies copy_of(const std::string& directory) const {
    file_copies all;
    for (const std::string& path : host.storage.files()) {
      if (path.starts_with(directory)) all[path] = *host.storage.bytes(path);
    }
    return all;
  }
  void put(const std::string& directory, const file_copies& all) {
    erase(directory);
    for (const auto& [path, bytes] : all) host.storage.replace(path, bytes);
  }
  void erase(const std::string& path) {
    if (!host.storage.exists(path)) host.storage.make_directory(path);  // lose() needs something to remove
    host.storage.lose(path);
    host.storage.settle();
  }

 private:
  struct process {
    process(sim::env& on, office& its_state, raft::basic_node_base<sim::env>& its_node)
        : env(on), state(its_state), node(its_node), tasks(on.get_executor()) {}
    sim::env& env;
    office& state;
    raft::basic_node_base<sim::env>& node;
    task_group tasks;
  };

  void reboot() {
    host.resume();
    host.start();
  }

  void in_process(void (*action)(process&)) {
    if (!is_up()) return;
    asio::post(process_.lock()->env.get_executor(), [this, action] {
      if (is_up()) action(*process_.lock());
    });
  }

  static awaitable<void> take_snapshot(raft::basic_node_base<sim::env>& of) { (void)co_await of.snapshot(5s); }

  awaitable<void> lead(sim::env& on, const raft::basic_node_base<sim::env>& node) const {
    for (bool was_deposed = false;;) {  // the cancellation may come in the same moment as the timer
      co_await sleep_for(on, 100ms);
      if (was_deposed) fail("a deposed leader goes on with the leader's work");
      was_deposed = node.status().core.leader != id;
    }
  }

  awaitable<void> boot(sim::env& on) {
    if (!is_on_) return stand_by(on);
    const unsigned declared = code.is_guarded ? code.oldest : 0;
    if (code.version == 0) return run_member<release<0>>(on);
    if (code.version == 1) return declared == 0 ? run_member<release<1>>(on) : run_member<release<1, 1>>(on);
    if (declared == 0) return run_member<release<2>>(on);
    return declared == 1 ? run_member<release<2, 1>>(on) : run_member<release<2, 2>>(on);
  }

  awaitable<void> stand_by(sim::env& on) {
    if (tool_ && !tool_error_) {
      try {
        co_await tool_(on);
        tool_error_.emplace();
      } catch (const system_error& error) {
        tool_error_ = error.what();
      }
    }
    co_await sleep_for(on, 10'000h);
  }

  template <class Service>
  awaitable<void> run_member(sim::env& on) {
    typename Service::state_type its_state(on, code, settings_.is_on_disk ? &stored : nullptr, past.sealed_version);
    its_state.on_session_end = on_session_end;
    raft::cluster listed(cluster_name, founders);
    listed.members[id] = where();
    raft::member_options with = settings_.member;
    with.on_event = [&on](const raft::member_event& it) { on.note(it.text); };
    auto opening = founders.empty()
                       ? Service::open_to_join(on, listed, id, its_state, data_directory, settings_.node, with)
                       : Service::open(on, listed, id, its_state, data_directory, settings_.node, with);
    const auto member = co_await std::move(opening);
    const auto running = std::make_shared<process>(on, its_state, member->untyped().node());
    member->while_leading([this, &on, &node = running->node] { return lead(on, node); });
    past.has_old_watermark = false;
    on_opened();
    process_ = running;
    running->tasks.spawn(member->run(settings_.server));
    co_await running->tasks.join();
  }

  sim::world& world_;
  const settings& settings_;
  bool is_on_ = false;
  std::weak_ptr<process> process_;
  tool tool_;
  std::optional<std::string> tool_error_;  // empty while the tool runs
};

}  // namespace lockstep::scenarios::lifetime_scenario
