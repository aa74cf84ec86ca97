// The builds that a machine of `lifetime` can run, under each engine.
#include "lifetime/machine.hpp"

#include "lockstep/sequencer/service.hpp"
#include "lockstep/shipping/service.hpp"

namespace lockstep::scenarios::lifetime_scenario {

template <class Options>
Options options_for(const machine& it, const settings& with) {
  if constexpr (life::engine_of<Options> == engine::raft) {
    return with.node;
  } else {
    Options made;
    life::log_options_in(made) = with.node.log;
    made.checks = with.node.checks;
    made.snapshots = with.snapshots;
    if constexpr (life::engine_of<Options> == engine::shipping) {
      made.min_followers = it.its_rule.min_followers;
      made.lowers_min_followers = it.lowers_min_followers;
    } else {
      made.majority_gate = it.its_rule.majority_gate;
      made.quorum_acks = it.its_rule.quorum_acks;
      if (with.checkpoint_after != 0) made.ordering.checkpoint_after = with.checkpoint_after;
    }
    return made;
  }
}

template <class Service>
awaitable<void> machine::run_member(sim::env& on) {
  typename Service::state_type its_state(on, *this, code, settings_.is_on_disk ? &stored : nullptr,
                                         past.sealed_version);
  its_state.snapshot_time = settings_.snapshot_time;
  state_ = &its_state;
  raft::cluster group(cluster_name, listed);
  group.members[id] = where;
  const raft::member_options with = reporting(on, settings_.member);
  const auto options = options_for<typename Service::engine_options>(*this, settings_);
  auto opening = listed.empty() ? Service::open_to_join(on, group, id, its_state, directory, options, with)
                                : Service::open(on, group, id, its_state, directory, options, with);
  const auto opened = co_await std::move(opening);
  const auto process = std::make_shared<life::running_service<Service>>(on, *opened);
  opened->while_leading([this, &on] { return lead(on); });
  if constexpr (life::engine_of<typename Service::engine_options> == engine::shipping) {
    read_claim_ = [&node = opened->untyped().node()] {
      const bool is_connected = node.following().is_connected();
      const epoch_t known = std::max(node.latest().epoch, node.successor().epoch);
      return last_claim{node.latest(),
                        node.store().is_confirmed(),
                        is_connected || !node.counts(),
                        is_connected && node.is(shipping::phase::following) && node.role().promised > known,
                        node.store().snapshots().is_in_step(),
                        node.counts()};
    };
    returns_with = opened->untyped().node().log().last();
  }
  past.has_old_watermark = false;
  up_since = host.in().elapsed();
  observer_.opened(*this);
  running = process;
  process->tasks.spawn(opened->run(settings_.server));
  co_await process->tasks.join();
}

template <template <class...> class Engine>
awaitable<void> machine::run_under(sim::env& on) {
  const auto run = [&]<unsigned Version, unsigned Oldest>(office_in<Version, Oldest>*) {
    return run_member<Engine<office_in<Version, Oldest>, enter, look>>(on);
  };
  const unsigned declared = code.is_guarded ? code.oldest : 0;
  if (code.version == 0) return run(static_cast<office_in<0, 0>*>(nullptr));
  if (code.version == 1 && declared == 0) return run(static_cast<office_in<1, 0>*>(nullptr));
  if (code.version == 1) return run(static_cast<office_in<1, 1>*>(nullptr));
  if (declared == 0) return run(static_cast<office_in<2, 0>*>(nullptr));
  return declared == 1 ? run(static_cast<office_in<2, 1>*>(nullptr)) : run(static_cast<office_in<2, 2>*>(nullptr));
}

awaitable<void> machine::run_build(sim::env& on) {
  if (settings_.kind == engine::raft) return run_under<raft::service>(on);
  return settings_.kind == engine::sequencer ? run_under<sequencer::service>(on) : run_under<shipping::service>(on);
}

}  // namespace lockstep::scenarios::lifetime_scenario
