// Senders and subscribers of examples/small/blocks/exchange.hpp through faults, an emptied or older disk, and the loss
// of a member.
#include "small/blocks/exchange.hpp"

#include "scenarios.hpp"

#include <sstream>

namespace lockstep::scenarios {
namespace sequencer_clients_scenario {

using client_type = sequencer::basic_client<sim::env>;

// What all clients have seen. Each message has its own text.
struct orders {
  std::uint64_t said = 0;
  std::map<index_t, std::string> texts;
  std::map<std::string, index_t> numbers;  // 0: it was refused
  std::array<index_t, 2> last_sent{}, last_read{};
  std::ostringstream receipt;

  void note(const std::string& text, index_t number) {
    sim::simulation::require(numbers.try_emplace(text, number).first->second == number, "a message has two outcomes");
    sim::simulation::require(number == 0 || texts.try_emplace(number, text).first->second == text,
                             "a number has two messages");
  }
};

awaitable<void> keep_sending(sim::env& env, client_type& client, duration limit, orders& seen, index_t& last) {
  for (;;) {
    const std::string text = std::to_string(++seen.said) + std::string(env.random() % 2000, '.');
    const sequencer::outcome done = co_await client.say(as_bytes(text), limit);
    if (done.status) seen.note(text, done.index);
    if (limit == duration::max()) {
      sim::simulation::require(done.ordered() && done.index > last, "a message without a limit was not ordered");
      last = done.index;
    }
    co_await sleep_for(env, std::chrono::milliseconds(env.random() % 1000));
  }
}

awaitable<void> keep_reading(sim::env& env, client_type& client, orders& seen, index_t& last) {
  last = env.random() % (seen.texts.size() + 5);
  for (auto feed = client.subscribe(last + 1);;) {
    const sequencer::delivered next = co_await feed.next();
    sim::simulation::require(next.at.index == ++last, "a subscriber has got a wrong number");
    seen.note(std::string(as_text(next.message.payload)), last);
  }
}

awaitable<void> trade(sim::env& env, orders& seen, std::size_t which) try {
  client_type client(env, sequencer::client_options("orders", numbered_members(3)));
  task_group running(env.get_executor());
  running.spawn(keep_sending(env, client, duration::max(), seen, seen.last_sent[which]));
  running.spawn(keep_sending(env, client, 300ms, seen, seen.last_sent[which]));
  running.spawn(keep_reading(env, client, seen, seen.last_read[which]));
  co_await running.join();
} catch (const system_error& error) {
  throw sim::requirement_failed(std::string("a client has ended: ") + error.what());
}

void play(sim::simulation& run) {
  const auto seen = std::make_shared<orders>();
  run.keep(seen);
  draw_slow_links(run);
  std::vector<sim::node*> machines;
  for (node_id id = 1; id <= 3; ++id) {
    machines.push_back(
        &run.add("n" + std::to_string(id), [id](sim::env& env) { return run_exchange(env, id, numbered_members(3)); }));
  }
  for (const std::size_t which : {0U, 1U}) {
    machines.push_back(&run.add("client" + std::to_string(which),
                                [which, &all = *seen](sim::env& env) { return trade(env, all, which); }));
  }
  const auto require_service = [&](const std::string& when) {
    const auto has_passed = [&seen, wanted = seen->texts.size() + 40] {
      return std::min(std::ranges::min(seen->last_sent), std::ranges::min(seen->last_read)) >= wanted;
    };
    run.require(run.in().run_until(has_passed, 60s), "a client is stuck " + when);
  };
  require_service("at the start");
  sim::random_stream random = run.random("losses");
  const node_id replaced_id = random.between(1, 3);
  sim::node& replaced = *machines[replaced_id - 1];
  sim::disk other = random.chance(0.5) ? sim::disk() : replaced.storage.process_crash();
  sim::fault_plan_options faults;
  faults.lasts = 15s;
  faults.families = faults.families.without(sim::fault_family::clock);  // a calendar that jumps lets senders expire
  run.disturb(machines, faults);
  run.in().run_for(faults.lasts);
  run.calm();
  require_service("after the faults");

  replaced.crash();
  replaced.storage = std::move(other);
  replaced.start();
  require_service("after a replaced disk");
  run.in().add_node("operator").start([seen, replaced_id](sim::env& env) {
    return place_order(env, {{replaced_id, numbered_members(3).at(replaced_id)}}, "test", seen->receipt);
  });
  run.require(run.in().run_until([&] { return seen->receipt.tellp() > 0; }, 40s), "the replaced member is not ready");
  machines.erase(machines.begin() + static_cast<std::ptrdiff_t>(random.below(3)));
  run.calm(machines);
  require_service("without a member");
}

}  // namespace sequencer_clients_scenario

sim::scenario sequencer_clients() {
  return {"sequencer_clients", "senders and subscribers in other processes, through faults and lost disks",
          &sequencer_clients_scenario::play};
}

}  // namespace lockstep::scenarios
