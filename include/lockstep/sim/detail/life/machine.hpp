// A machine of a simulated group. Its supervisor restarts the member for as long as the operator wants it to run.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/sim/simulation.hpp"

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim::detail::life {

using namespace std::chrono_literals;

using address_list = std::map<node_id, std::string>;
using file_copies = std::map<std::string, std::vector<std::byte>>;

[[noreturn]] inline void fail(const std::string& why) { throw requirement_failed(why); }
inline std::string in_words(duration time) { return std::to_string(time / 1ms) + " ms"; }

inline duration up_to(random_stream& random, duration most) {
  return duration(static_cast<duration::rep>(random.below(static_cast<std::uint64_t>(most.count()))));
}

template <class T>
std::vector<T> shuffled(random_stream& random, std::vector<T> all) {
  for (std::size_t left = all.size(); left > 1; --left) std::swap(all[left - 1], all[random.below(left)]);
  return all;
}

enum class engine : std::uint8_t { raft, sequencer, shipping };

template <class Options>
inline constexpr engine engine_of = std::same_as<Options, raft::node_options>     ? engine::raft
                                    : replicated::detail::has_promotions<Options> ? engine::shipping
                                                                                  : engine::sequencer;

template <class Options>
auto& log_options_in(Options& options) {
  if constexpr (engine_of<std::remove_const_t<Options>> == engine::sequencer) {
    return options.ordering.log;
  } else {
    return options.log;
  }
}

/// A service's member, without the types of its state and its engine.
class running_member {
 public:
  explicit running_member(env& on) : tasks(on.get_executor()), executor(on.get_executor()) {}
  virtual ~running_member() = default;

  [[nodiscard]] virtual replicated::member_view view() = 0;
  /// Empty outside Raft.
  [[nodiscard]] virtual raft::node_status status() = 0;
  [[nodiscard]] virtual bool leads() = 0;
  [[nodiscard]] virtual const basic_append_log<env>& log() = 0;
  virtual awaitable<error_code> snapshot(duration limit) = 0;

  task_group tasks;
  const asio::any_io_executor executor;
};

template <class Service>
class running_service final : public running_member {
 public:
  running_service(env& on, replicated::service_member<env, Service>& its)
      : running_member(on), member_(its.untyped()) {}

  [[nodiscard]] replicated::member_view view() override {
    if constexpr (engine_of<typename Service::engine_options> == engine::raft) {
      const raft::node_status now = status();
      const bool votes = now.core.members.voters.contains(now.core.id);
      return {now.core.id, now.group, leads(), votes, now.core.term, now.applied, now.not_ready};
    } else {
      return member_.status();
    }
  }
  [[nodiscard]] raft::node_status status() override {
    if constexpr (engine_of<typename Service::engine_options> == engine::raft) return member_.node().status();
    return {};
  }
  [[nodiscard]] bool leads() override { return member_.leads(); }
  [[nodiscard]] const basic_append_log<env>& log() override { return member_.node().log(); }
  awaitable<error_code> snapshot(duration limit) override { return member_.snapshot(limit); }

 private:
  typename replicated::service_member<env, Service>::untyped_member& member_;
};

class machine {
 public:
  machine(simulation& run, node_id its_id, const std::string& name, std::string its_address, std::string its_directory)
      : id(its_id),
        host(run.in().add_node(name)),
        where(std::move(its_address)),
        directory(std::move(its_directory)),
        run_(run) {}
  machine(const machine&) = delete;
  virtual ~machine() = default;

  const node_id id;
  node& host;
  std::string where;
  const std::string directory;
  address_list listed;                    ///< the members that its options name. Empty: it starts with join()
  node::program program;                  ///< opens the member, and runs it
  std::weak_ptr<running_member> running;  ///< set by the program
  std::string last_trouble;               ///< why the member has last stopped or warned
  duration troubled_until{};              ///< the end of the last blow that has struck it

  std::function<void(const op&)> on_operation;  ///< of its disk, from the next start on
  std::function<void()> on_event;               ///< of its member

  [[nodiscard]] bool is_on() const { return is_on_; }
  [[nodiscard]] bool is_up() const { return !running.expired(); }
  [[nodiscard]] bool leads() const { return is_up() && member().leads(); }
  /// @pre is_up(), also for the next two.
  [[nodiscard]] running_member& member() const { return *running.lock(); }
  [[nodiscard]] replicated::member_view view() const { return member().view(); }
  [[nodiscard]] raft::node_status status() const { return member().status(); }

  /// Returns `with`, whose events then also reach the timeline and on_event.
  [[nodiscard]] replicated::member_options reporting(env& on, replicated::member_options with) {
    with.on_event = [this, &on, also = with.on_event](const member_event& it) {
      if (it.is != member_event::about::snapshot || it.is_trouble) on.note(it.text);
      if (it.is_trouble && it.is != member_event::about::leader && it.is != member_event::about::peer)
        last_trouble = it.text;
      if (on_event) on_event();
      if (also) also(it);
    };
    return with;
  }

  // --- the process

  void start() {
    is_on_ = true;
    reboot();
  }
  /// Runs no member. Unlike after kill(), the machine has power.
  void stand_by() {
    is_on_ = false;
    reboot();
  }
  void kill() {
    is_on_ = false;
    host.crash();
    host.resume();
  }
  void cut_power(std::uint64_t seed) {
    is_on_ = false;
    host.lose_power(power_cut::seeded(seed));
    note_power_loss();
  }
  /// Lets the member hand over and close its files. kill() or cut_power() must follow.
  void shut_down(duration patience) {
    is_on_ = false;
    in_process([](running_member& it) { it.tasks.cancel(); });
    (void)run_.in().run_until([this] { return !is_up(); }, patience);
  }
  /// Calls `action` on the member's executor, unless the member has ended by then.
  void in_process(std::function<void(running_member&)> action) {
    if (!is_up()) return;
    asio::post(member().executor, [this, action = std::move(action)] {
      if (is_up()) action(member());
    });
  }
  /// @param then  gets the outcome, unless the member has ended by then.
  void request_snapshot(const std::function<void(error_code)>& then = {}) {
    in_process([then](running_member& it) { it.tasks.spawn(take_snapshot(it, then)); });
  }

  /// Runs a tool instead of the member, and again after each crash. @return its error; empty: it has succeeded.
  /// @param crash_after  not 0: interrupts it once.
  std::string run_tool(node::program work, duration crash_after = 0s) {
    tool_ = std::move(work);
    tool_error_.reset();
    stand_by();
    const auto has_ended = [this] { return tool_error_.has_value(); };
    if (crash_after != 0s && !run_.in().run_until(has_ended, crash_after)) {
      cut_power(run_.in().events());
      stand_by();
    }
    if (!run_.in().run_until(has_ended, 2min)) fail("a tool hangs on " + host.name);
    kill();
    return *tool_error_;
  }

  // --- the disk

  virtual void note_power_loss() {}
  virtual void wipe() {
    kill();
    erase(directory);
    last_trouble.clear();
  }
  void put(const std::string& folder, const file_copies& all) {
    erase(folder);
    for (const auto& [path, bytes] : all) host.storage.replace(path, bytes);
  }
  void erase(const std::string& path) {
    if (!host.storage.exists(path)) host.storage.make_directory(path);  // lose() needs something to remove
    host.storage.lose(path);
    host.storage.settle();
  }

 private:
  static awaitable<void> take_snapshot(running_member& of, std::function<void(error_code)> then) {
    const error_code failed = co_await of.snapshot(5s);
    if (then) then(failed);
  }

  void reboot() {
    host.resume();
    if (host.lives() != 0) return host.start();
    run_.run(host, [this](env& on) { return boot(on); });
  }

  awaitable<void> boot(env& on) {
    if (on_operation) host.storage.on_operation(on_operation);
    return is_on_ ? program(on) : idle(on);
  }

  awaitable<void> idle(env& on) {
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

  simulation& run_;
  bool is_on_ = false;
  node::program tool_;
  std::optional<std::string> tool_error_;  // empty while the tool runs
};

inline file_copies copy_of(const node& host, const std::string& folder) {
  file_copies all;
  for (const std::string& path : host.storage.files()) {
    if (path.starts_with(folder)) all[path] = *host.storage.bytes(path);
  }
  return all;
}

}  // namespace lockstep::sim::detail::life
