// Runs a group of sequencer cores through random faults, and then checks that it recovers.
#pragma once

#include "cluster.hpp"

#include <random>

namespace lockstep::sequencer::test {

using namespace std::chrono_literals;

class chaos {
 public:
  chaos(std::uint64_t seed, bool quorum)
      : random_(seed),
        quorum_(quorum),
        fault_rate_(one_of<std::uint64_t>({2, 10, 30})),
        group_{draw_size(), draw_options()} {  // braces: every compiler draws in this order
    group_.most_records = 1 + below(5);
    group_.catches_up_at_once = false;
  }

  void run(int steps) {
    for (int i = 0; i < steps; ++i) step();
    heal();
  }

  [[nodiscard]] cluster& group() noexcept { return group_; }

 private:
  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }
  template <class T>
  T one_of(std::initializer_list<T> choices) {
    return choices.begin()[below(choices.size())];
  }
  node_id draw_size() { return one_of<node_id>({1, 2, 3, 3, 3, 4, 5, 5}); }
  core_options draw_options() {
    core_options chosen;
    chosen.quorum_acks = quorum_;
    chosen.heartbeat_interval = 50ms;
    chosen.takeover_limit = 200ms;
    chosen.fetch_retry = 50ms;
    chosen.fetches_in_flight = 1 + below(3);
    chosen.holdback_bytes = one_of<std::uint64_t>({200, 1000, 1u << 20});
    chosen.most_behind = one_of<std::uint64_t>({10, 100, 1000});
    chosen.max_undelivered_bytes = one_of<std::uint64_t>({300, 1u << 20});
    chosen.senders.window = 1 + below(10);
    return chosen;
  }
  node_id any() { return 1 + below(group_.nodes.size()); }

  void step() {
    if (below(1000) < fault_rate_) return inject_fault();
    const node_id id = any();
    switch (below(10)) {
      case 0: return pass_time(id);
      case 1:
      case 2:
        if (group_.up(id)) say(id);
        return;
      case 3:
      case 4:
        if (group_.up(id)) group_.sync(id);
        return;
      default: return deliver();
    }
  }
  void pass_time(node_id id) {
    group_.now += std::chrono::milliseconds(below(20));
    if (group_.up(id)) group_.tick(id);
    if (below(20) == 0) group_.catch_up(id);
    if (below(50) == 0 && !group_.up(id)) start(id);
  }
  // Messages are reordered, lost and duplicated.
  void deliver() {
    if (group_.wire.empty()) return;
    const std::size_t which = below(2) == 0 ? 0 : below(group_.wire.size());
    if (below(30) == 0) group_.wire.push_back(packet(group_.wire[which]));
    if (below(50) == 0) {
      group_.wire.erase(group_.wire.begin() + static_cast<std::ptrdiff_t>(which));
    } else {
      group_.deliver(which);
    }
  }
  // A client pipelines its messages, repeats them, and switches nodes at random.
  void say(node_id at) {
    const sender_id sender = 1 + below(4);
    std::uint64_t& newest = newest_[sender];
    if (newest < settled(sender) + 4) ++newest;
    const std::uint64_t back = std::min(below(5), newest - 1);
    const std::uint64_t n = below(3) == 0 ? newest - back : std::min(newest, settled(sender) + 1);
    group_.submit(at, sender, n, std::string(below(40), 'x') + std::to_string(sender) + "/" + std::to_string(n));
  }
  // How many of its messages the sender knows to be ordered.
  std::uint64_t settled(sender_id sender) {
    std::uint64_t& known = settled_[sender];
    for (const auto& [id, of] : group_.nodes) {
      for (auto at = of.answers.find({sender, known + 1}); at != of.answers.end();) {
        if (at->first.first != sender || at->first.second != known + 1) break;
        if (at->second.status != submit_status::ordered && at->second.status != submit_status::forgotten) break;
        ++known;
        at = of.answers.find({sender, known + 1});
      }
    }
    return known;
  }

  void inject_fault() {
    const node_id id = any();
    switch (below(13)) {
      case 12: return report_no_leader(id);
      case 11: return lead_again(id);
      case 10: return meet_again(id);
      case 9: return appoint_again(id);
      case 8: return quiet_time(id);
      case 0:
      case 1:
        if (group_.up(id)) (void)group_.appoint(id);
        return;
      case 2: return group_.isolate(id);
      case 3: return group_.cut_off(id, any());
      case 4: return group_.heal();
      case 5:
        return group_.up(id) ? group_.crash(id, below(2) == 0 ? crash_kind::power_loss : crash_kind::process)
                             : start(id);
      case 6:
        if (group_.up(id) && group_.epoch != 0 && below(2) == 0) return announce(id);
        return;
      default:
        if (quorum_ && group_.up(id) && group_[id].role() != role::retired) group_.compact(id);
    }
  }
  void report_no_leader(node_id id) {
    if (!group_.up(id)) return;
    (void)group_.follow(id, 0, group_[id].epoch());
    require(group_[id].role() != role::leader, "node ", id, " keeps leading after the election reported no leader");
  }
  // Models an election that has not noticed the node's restart.
  void appoint_again(node_id id) {
    const epoch_t before = group_.appointed(id);
    if (before != 0 && group_.up(id)) (void)group_.appoint(id, before);
  }
  void start(node_id id) {
    group_.start(id);
    if (below(2) == 0) appoint_again(id);
  }
  // A leader crashes and loses its first message, which another node may have. The election does not notice.
  void lead_again(node_id id) {
    if (!group_.up(id)) return;
    (void)group_.appoint(id);
    group_.settle();
    say(id);
    for (std::uint64_t few = below(4); few != 0; --few) deliver();
    for (const auto& [other, of] : group_.nodes) {
      if (other != id && group_.up(other)) group_.sync(other);
    }
    group_.crash(id);
    group_.start(id);
    appoint_again(id);
    for (std::uint64_t few = below(20); few != 0; --few) {
      deliver();
      if (below(4) == 0) say(id);
      if (below(4) == 0) group_.sync(id);
    }
  }
  // An isolated leader continues while a second one leads the others. A third takes over as the partition heals.
  void meet_again(node_id alone) {
    const node_id next = any(), last = any();
    if (!group_.up(alone) || next == alone || !group_.up(next)) return;
    (void)group_.appoint(alone);
    group_.settle();
    group_.isolate(alone);
    for (std::uint64_t more = below(10); more != 0; --more) say(alone);
    (void)group_.appoint(next);
    for (std::uint64_t more = below(30); more != 0; --more) {
      group_.tick_all(10ms);
      group_.settle();
      if (below(3) == 0) say(next);
    }
    group_.heal();
    group_.tick_all(50ms);
    for (std::uint64_t few = below(10); few != 0; --few) deliver();
    if (group_.up(last)) (void)group_.appoint(last);
  }
  // Runs for a while without new faults.
  void quiet_time(node_id leader) {
    if (group_.up(leader)) (void)group_.appoint(leader);
    for (std::uint64_t ticks = below(60); ticks != 0; --ticks) {
      const node_id id = any();
      if (group_.up(id)) say(id);
      group_.tick_all(10ms);
      if (below(4) != 0) group_.settle();
      group_.catch_up(id);
    }
  }
  // The node's election reports a leader, possibly a stale one.
  void announce(node_id id) {
    for (const auto& [other, of] : group_.nodes) {
      if (other != id && of.core && of.core->role() == role::leader) {
        (void)group_.follow(id, other, of.core->epoch());
        return;
      }
    }
  }

  void heal() {
    group_.heal();
    group_.catches_up_at_once = true;
    for (auto& [id, of] : group_.nodes) {
      if (!of.core) group_.start(id);
    }
    for (auto& [id, of] : group_.nodes) group_.catch_up(id);
    const node_id leader = any();
    (void)group_.appoint(leader);
    require(group_.run_until([&] { return group_[leader].role() == role::leader; }), "node ", leader,
            " cannot take over");
    require(group_.run_until([&] { return all_caught_up(leader); }), "the group stalls after the takeover");
    for (sender_id sender = 1; sender <= 4; ++sender) say_the_rest(leader, sender);
    require(group_.run_until([&] { return all_caught_up(leader); }), "a node does not catch up");
    for (const auto& [id, of] : group_.nodes) {
      require(of.program == group_.nodes.at(leader).program, "node ", id, " has another order");
      require(of.log.last() == group_.nodes.at(leader).log.last(), "node ", id, " has another chain");
      require(of.core->senders() == group_[leader].senders(), "node ", id, " knows other senders");
    }
  }
  // Without quorum_acks, answered messages can be lost. The sender then resumes after the last surviving one.
  void say_the_rest(node_id leader, sender_id sender) {
    const std::uint64_t there = static_cast<std::uint64_t>(
        std::count_if(group_.nodes.at(leader).program.begin(), group_.nodes.at(leader).program.end(),
                      [sender](const delivered_message& each) { return each.sender == sender; }));
    if (quorum_) require(there >= settled_[sender], "a message that was acknowledged is lost");
    for (std::uint64_t n = there + 1; n <= newest_[sender]; ++n) {
      const bool ordered = group_.run_until([&] {
        const auto text = std::to_string(sender) + "/" + std::to_string(n);
        group_.nodes.at(leader).answers.erase({sender, n});
        group_.submit(leader, sender, n, text);
        group_.settle();
        const auto answer = group_.answered(leader, sender, n);
        return answer && (answer->status == submit_status::ordered || answer->status == submit_status::forgotten);
      });
      require(ordered, "a message is never ordered");
    }
  }
  bool all_caught_up(node_id leader) {
    for (const auto& [id, of] : group_.nodes) {
      if (of.core->role() == role::retired || of.core->delivered() != group_.last(leader)) return false;
    }
    return true;
  }

  std::mt19937_64 random_;
  const bool quorum_;
  const std::uint64_t fault_rate_;  // per 1000 steps
  cluster group_;
  std::map<sender_id, std::uint64_t> newest_, settled_;
};

}  // namespace lockstep::sequencer::test
