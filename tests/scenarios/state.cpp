// One state machine under a leader with followers, and under the sequencer, with frequent snapshots, through every
// fault. The members also compare their states, so a false alarm fails a run too.
#include "scenarios.hpp"
#include "state_group.hpp"

namespace lockstep::scenarios {
namespace state_group {

template <class Way>
group<Way>& add_group(sim::simulation& run, const std::function<void(typename Way::options&)>& adjust) {
  const auto in = std::make_shared<group<Way>>();
  run.keep(in);
  sim::random_stream random = run.random("state");
  Way::log_of(in->options) = drawn_log_options(run.random("log options"));
  Way::log_of(in->options).segment_bytes = 8192;
  in->options.snapshots.snapshot_after_records = random.chance(0.1) ? 0 : 5 + random.below(100);
  in->options.snapshots.keep_log_bytes = random.chance(0.5) ? 1 : 16 << 10;
  in->options.snapshots.piece_bytes = std::size_t{256} << random.below(8);
  in->options.checks.period = 2s;
  in->load = std::chrono::milliseconds(30 + random.below(200));
  adjust(in->options);
  for (node_id id = 1; id <= 3; ++id) {
    in->seats[id - 1].machine = &run.add(
        "n" + std::to_string(id), [&all = *in, id](sim::env& env) { return group<Way>::take_part(env, all, id); });
  }
  return *in;
}

template <class Way>
std::string reasons_of(const group<Way>& in) {
  std::string text;
  for (node_id id = 1; id <= 3; ++id) {
    const auto* const at = in.at(id);
    text += "; n" + std::to_string(id) +
            (at ? " at " + std::to_string(at->member->at().index) + " " + at->member->not_ready() : " is down");
  }
  return text;
}

template <class Way>
void require_agreement(sim::simulation& run, group<Way>& in, std::uint64_t safe_after) {
  const std::size_t before = in.acknowledged.size();
  const bool goes_on = run.in().run_until([&] { return in.acknowledged.size() > before + 10; }, 60s);
  run.require(goes_on, "no command was applied" + reasons_of(in));
  in.is_writing = false;
  run.in().run_for(3s);
  const bool agrees = run.in().run_until([&] { return in.agrees(); }, 60s);
  run.require(agrees, "the members did not agree within 60 s" + reasons_of(in));
  run.require(in.broken_promise(safe_after).empty(), in.broken_promise(safe_after));
  const auto has_compared = [&] { return in.at(2) && in.at(2)->member->equal_at() == in.at(2)->member->at().index; };
  run.require(run.in().run_until(has_compared, 30s), "the members did not compare their states");
}

// --- a leader with followers

using shipped = group<by_shipping>;

// Counts a promotion as lossy until it is known not to be.
awaitable<void> promote(shipped::process& at, std::shared_ptr<int> lossy) {
  ++*lossy;
  try {
    const std::string loss = co_await at.member->promote();
    if (loss.empty()) --*lossy;
  } catch (const shipping::error& why) {
    if (why.kind() != shipping::fault::not_leader && why.kind() != shipping::fault::outcome_unknown) --*lossy;
  }
}

void ship(sim::simulation& run) {
  sim::random_stream random = run.random("operator");
  const std::size_t min_followers = random.below(3);
  shipped& in = add_group<by_shipping>(run, [&](auto& options) { options.min_followers = min_followers; });
  const auto lossy = std::make_shared<int>(0);
  const auto ask = [&in, lossy](node_id id) {
    if (shipped::process* const at = in.at(id)) at->jobs.spawn(promote(*at, lossy));
  };
  for (std::uint64_t left = random.below(6); left != 0; --left) {
    const duration when = std::chrono::milliseconds(random.below(30'000));
    run.in().at(when, [ask, id = 1 + random.below(3)] { ask(id); });
  }
  run.chaos();
  run.calm();

  // An interrupted promotion may have left no leader. The operator repeats it.
  const auto has_one_leader = [&] { return in.is_ready(1) && in.is_ready(2) && in.is_ready(3); };
  for (node_id tries = 0; !run.in().run_until(has_one_leader, 15s); ++tries) {
    run.require(tries < 6, "promotions gave the group no leader");
    ask(1 + tries % 3);
  }
  run.in().run_for(3s);
  const std::uint64_t safe_after = *lossy == 0 || min_followers == 2 ? 0 : in.commands;
  const int before = *lossy;
  for (int i = 0; i < 2; ++i) {
    const node_id next = 1 + random.below(3);
    run.require(run.in().run_until(has_one_leader, 15s), "the old leader did not follow");
    ask(next);
    run.in().run_for(3s);
    run.require(in.at(next) && in.at(next)->member->leads() && *lossy == before, "a leader did not hand over");
  }
  require_agreement(run, in, safe_after);
}

// --- the sequencer

void order(sim::simulation& run) {
  sim::random_stream random = run.random("mode");
  const bool is_uniform = random.chance(0.6);
  auto& in = add_group<by_sequencer>(run, [&](auto& options) {
    options.quorum_acks = is_uniform;
    options.majority_gate = is_uniform || random.chance(0.5);
    options.ordering.checkpoint_after = 1 + random.below(200);
  });
  run.chaos();
  run.calm();
  run.in().run_for(10s);
  require_agreement(run, in, is_uniform ? 0 : in.commands);
}

}  // namespace state_group

sim::scenario shipped_state() {
  return {"shipping", "a state on a leader with followers, and an operator who promotes them", &state_group::ship};
}
sim::scenario ordered_state() {
  return {"sequencer_state", "a state under the sequencer, with snapshots and a compacted log", &state_group::order};
}

}  // namespace lockstep::scenarios
