// node: a simulated machine and the successive incarnations of its program.
#pragma once

#include "lockstep/sim/disk.hpp"
#include "lockstep/sim/network.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

namespace lockstep::sim {

class env;

/// How long a node's disk takes for a sync. One sync at a time; reads and writes reach the page cache and take no time.
struct disk_timing {
  duration least = std::chrono::microseconds(100);
  duration jitter = std::chrono::microseconds(400);
  duration extra{0};                   ///< of a slow disk
  duration stalled_until{0};           ///< world time before which no sync begins
  std::uint64_t bytes_per_second = 0;  ///< a sync also pays for the bytes written since the last one; 0: unlimited
};

/// The errors of a machine's clocks.
struct clock_fault {
  duration wall_offset{0};     ///< added to the wall clock
  std::int64_t drift_ppm = 0;  ///< how much faster the monotonic clock runs; set it while the node is down
};

/// A machine with one disk, one address and one program at a time. Made by world::add_node().
/// Nothing here may be called from within the node's own program: it would end the coroutine that calls.
class node : public machine {
 public:
  /// The program, called for each incarnation. Its captures belong to the scenario and survive crashes.
  using program = std::function<awaitable<void>(env&)>;

  /// Use world::add_node() or simulation::add().
  node(world& owner, std::string its_name);
  node(const node&) = delete;
  ~node();

  /// Starts a new incarnation, and powers the machine on if needed. Without an argument, runs the previous program.
  void start(program runs);
  /// Starts a new incarnation of the previous program, with the disk as that left it.
  void start();

  /// Kills the process. None of its events run again, its connections close, and the page cache survives.
  void crash();
  /// Cuts the power. Connections fall silent, and `cut` decides which unsynced state the disk keeps.
  void lose_power(const power_cut& cut);
  /// Freezes the machine until resume(), like a suspended virtual machine. Its clocks keep running.
  void pause();
  /// Ends a pause(). The events that became due meanwhile then run.
  void resume();

  /// Whether an incarnation has started and has neither ended nor crashed. A paused one counts.
  [[nodiscard]] bool running() const noexcept { return process_ && !ended_; }
  /// Whether pause() is in effect.
  [[nodiscard]] bool paused() const noexcept { return stopped; }
  /// How often it was started.
  [[nodiscard]] std::uint64_t lives() const noexcept { return incarnations_; }
  /// The exception that ended the last incarnation. Null if the program returned or has not ended.
  [[nodiscard]] const std::exception_ptr& failure() const noexcept { return failure_; }
  /// The message of failure(); empty if there is none.
  [[nodiscard]] std::string failure_text() const;
  /// Called when the program returns or throws.
  std::function<void(node&)> on_end;

  disk storage;
  disk_timing disk_time;
  clock_fault clock;
  /// The limit on open files plus connections. A change applies from the next start.
  std::size_t descriptor_limit = SIZE_MAX;
  /// Empty: the machine has no certificate; set it before the program starts. An expired one makes a member unready,
  /// but the simulator encrypts nothing, and so refuses no connection.
  std::optional<bool> certificate_has_expired;

  /// The world that owns this node.
  [[nodiscard]] world& in() const noexcept { return in_; }

  // --- for the simulated environment
  /// The world times at which a sync requested now begins and ends.
  struct sync_times {
    duration begin;
    duration end;
  };
  /// Queues a sync after the earlier ones, and draws its duration from `disk_time`.
  sync_times next_sync();
  /// Counts bytes that the next sync pays for; see disk_timing::bytes_per_second.
  void note_written(std::span<const bytes_view> pieces) noexcept {
    for (const bytes_view each : pieces) unsynced_bytes_ += each.size();
  }
  /// Returns a process id that this node has not used before.
  long next_pid() noexcept { return ++last_pid_; }

 private:
  friend class world;
  void kill_process();
  void note(std::string what);

  world& in_;
  program program_;
  std::unique_ptr<process> process_;
  std::unique_ptr<env> env_;  // dies before the process
  std::uint64_t incarnations_ = 0;
  bool ended_ = false;
  std::exception_ptr failure_;
  duration disk_free_{0};
  std::uint64_t unsynced_bytes_ = 0;
  std::optional<random_stream> disk_random_;
  long last_pid_ = 1000;
};

}  // namespace lockstep::sim

#include "lockstep/sim/env.hpp"
