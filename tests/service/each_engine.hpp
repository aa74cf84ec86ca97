// Runs a test under each engine. The tests name Raft's services, so Raft's clients call all three.
#pragma once

#include "group.hpp"
#include "lockstep/service.hpp"

namespace lockstep::raft::test {

template <template <class...> class Engine, class... Parts>
Engine<Parts...> rebound(service<Parts...>);
template <template <class...> class Engine, class Service>
using under = decltype(rebound<Engine>(Service()));

class engine_fixture : public service_fixture, public testing::WithParamInterface<std::string> {
 protected:
  struct no_state {};

  engine_fixture() {
    sequencer_options().snapshots = shipping_options().snapshots = compaction_options();
    sequencer_options().patience = 1s;
    shipping_options().min_followers = 1;
  }

  sequencer::state_options& sequencer_options() const { return group.options<sequencer::service<no_state>>(); }
  shipping::member_options& shipping_options() const { return group.options<shipping::service<no_state>>(); }

  /// The sequencer has one record less before the first command, and shipping a claim more for each follower.
  static index_t record(index_t under_raft) {
    return under_raft - (GetParam() == "sequencer" ? 1 : 0) + (GetParam() == "shipping" ? 2 : 0);
  }
  static std::string cannot_apply(index_t under_raft) {
    return "cannot apply record " + std::to_string(record(under_raft));
  }

  static bool is_raft() { return GetParam() == "raft"; }

  /// Calls `use(Service())` with the service under this test's engine, which gets Raft's options for log and checks.
  template <class Service, class Use>
  auto with_engine(Use use) {
    sequencer_options().ordering.log = shipping_options().log = group.options().log;
    sequencer_options().checks = shipping_options().checks = group.options().checks;
    if (is_raft()) return use(Service());
    return GetParam() == "sequencer" ? use(under<sequencer::service, Service>())
                                     : use(under<shipping::service, Service>());
  }
  template <class Service>
  void start(std::initializer_list<node_id> ids = {1, 2, 3}) {
    with_engine<Service>([&]<class Chosen>(Chosen) { service_fixture::start<Chosen>(ids); });
  }
  void compact(std::uint64_t snapshot_after_bytes, std::uint64_t keep_log_bytes) {
    compaction_options& others = shipping_options().snapshots;
    group.options().snapshot_after_bytes = others.snapshot_after_bytes = snapshot_after_bytes;
    group.options().keep_log_bytes = others.keep_log_bytes = keep_log_bytes;
    sequencer_options().snapshots = others;
  }
};

inline auto all_engines() { return testing::Values("raft", "sequencer", "shipping"); }
inline std::string engine_name(const testing::TestParamInfo<std::string>& each) { return each.param; }

}  // namespace lockstep::raft::test
