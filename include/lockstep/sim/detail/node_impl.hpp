// The bodies of sim::node, and those of sim::world that need nodes. See sim/node.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/env.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL node::node(world& owner, std::string its_name) : in_(owner) {
  name = std::move(its_name);
  storage.allow_direct_writes(in_.random("direct/" + name).chance(0.5));
}
LOCKSTEP_SIM_DECL node::~node() { kill_process(); }

LOCKSTEP_SIM_DECL node::sync_times node::next_sync() {
  if (!disk_random_) disk_random_ = in_.random("disk/" + name);
  sync_times times{};
  times.begin = std::max({in_.elapsed(), disk_free_, disk_time.stalled_until});
  const auto jitter = static_cast<std::uint64_t>(disk_time.jitter.count());
  times.end = times.begin + disk_time.least + disk_time.extra +
              duration(static_cast<std::int64_t>(disk_random_->below(jitter + 1)));
  const std::uint64_t bytes = std::exchange(unsynced_bytes_, 0);
  if (disk_time.bytes_per_second != 0)
    times.end += duration(static_cast<std::int64_t>(bytes * 1'000'000'000u / disk_time.bytes_per_second));
  disk_free_ = times.end;
  return times;
}

LOCKSTEP_SIM_DECL void node::note(std::string what) {
  if (!in_.keep_timeline) return;
  timeline_entry entry;
  entry.node = name;
  entry.kind = "node";
  entry.text = std::move(what);
  in_.note(std::move(entry));
}

LOCKSTEP_SIM_DECL void node::start(program runs) {
  program_ = std::move(runs);
  start();
}

LOCKSTEP_SIM_DECL void node::start() {
  const detail::run_scope inside(in_);
  kill_process();
  powered = true;
  ended_ = false;
  failure_ = nullptr;
  disk_free_ = in_.elapsed();
  process_ = std::make_unique<process>(in_);
  process_->paused = stopped;
  ++incarnations_;
  env_ = std::make_unique<env>(*process_, *this, in_.random("node/" + name + "/" + std::to_string(incarnations_)));
  note(incarnations_ == 1 ? "starts" : "starts again");
  asio::co_spawn(process_->get_executor(), program_(*env_), [this](const std::exception_ptr& failure) {
    ended_ = true;
    failure_ = failure;
    note(failure_ ? "its program ends: " + failure_text() : "its program ends");
    // A process cannot be destroyed from within one of its own events.
    in_.schedule(in_.elapsed().count(), nullptr, detail::event_kind::world, [this, incarnation = incarnations_] {
      if (incarnation != incarnations_ || !process_) return;
      kill_process();
      if (on_end) on_end(*this);
    });
  });
}

LOCKSTEP_SIM_DECL void node::crash() {
  if (!process_) return;
  note("crashes");
  kill_process();
}

LOCKSTEP_SIM_DECL void node::lose_power(const power_cut& cut) {
  note("loses power");
  powered = false;
  kill_process();
  in_.net().lose_power(*this);
  storage.lose_power(cut);
  if (stopped) resume();
}

LOCKSTEP_SIM_DECL void node::pause() {
  if (stopped) return;
  note("is paused");
  stopped = true;
  if (process_) process_->paused = true;
}

LOCKSTEP_SIM_DECL void node::resume() {
  if (!stopped) return;
  note("resumes");
  stopped = false;
  if (!process_) return;
  process_->paused = false;
  in_.release_held(*process_);
}

LOCKSTEP_SIM_DECL void node::kill_process() {
  if (!process_) return;
  const detail::run_scope inside(in_);
  process_->mark_dead();
  in_.net().abandon(*process_);
  process_->die();
  env_ = nullptr;
  process_ = nullptr;
}

LOCKSTEP_SIM_DECL std::string node::failure_text() const {
  if (!failure_) return {};
  try {
    std::rethrow_exception(failure_);
  } catch (const std::exception& error) {
    return error.what();
  } catch (...) {
    return "an exception that is not a std::exception";
  }
}

LOCKSTEP_SIM_DECL world::world(std::uint64_t seed, schedule_options schedule)
    : seed_(seed),
      schedule_(schedule),
      ties_(random_stream::of(seed, "ties")),
      coins_(random_stream::of(seed, "coins")) {}

LOCKSTEP_SIM_DECL node& world::add_node(std::string name) {
  nodes_.push_back(std::make_unique<node>(*this, std::move(name)));
  net().add(*nodes_.back());
  return *nodes_.back();
}

LOCKSTEP_SIM_DECL const node* world::current_node() const noexcept {
  for (const auto& each : nodes_) {
    if (current_ && each->process_.get() == current_) return each.get();
  }
  return nullptr;
}

LOCKSTEP_SIM_DECL network& world::net() noexcept {
  if (!network_) network_ = std::make_unique<network>(*this);
  return *network_;
}

LOCKSTEP_SIM_DECL world::~world() {
  for (const auto& each : nodes_) each->kill_process();  // connections know the machines of both their ends
  while (!queue_.empty()) queue_.pop().what->finish(false);
  nodes_.clear();
}

LOCKSTEP_SIM_DECL asio::execution::blocking_t process::executor_type::query(
    asio::execution::blocking_t) const noexcept {
  if (may_run_now_) return asio::execution::blocking.possibly;
  return asio::execution::blocking.never;
}

LOCKSTEP_SIM_DECL process::process(world& owner) : in_(owner) { number = owner.next_owner_id(); }

LOCKSTEP_SIM_DECL process::~process() { die(); }

LOCKSTEP_SIM_DECL void process::die() {
  mark_dead();
  assert(in_.current() != this);
  in_.drop_events_of(*this);
  shutdown();
  in_.drop_events_of(*this);
  destroy();
  in_.drop_events_of(*this);
}

}  // namespace lockstep::sim
