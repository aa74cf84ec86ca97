// Three processes print each other's lines in one order. Run `ordered_lines 1`, 2 and 3 in one folder; one may fail.
#include <lockstep.hpp>

#include <iostream>
using namespace lockstep;

struct printer final : sequencer::receiver {
  void deliver(const sequencer::delivered& next) override {  // durable on a majority; same index on every node
    std::cout << next.at.index << ": " << as_text(next.message.payload) << std::endl;
  }
};

// Each line is ordered once, even if the leader changes and the line is resent.
awaitable<void> talk(real::env& env, sequencer::member& self, node_id id) {
  for (int line = 1;; ++line) {
    const std::string text = "line " + std::to_string(line) + " of process " + std::to_string(id);
    (void)co_await self.say(as_bytes(text));
    co_await sleep_for(env, std::chrono::milliseconds(100));
  }
}

awaitable<void> take_part(real::env& env, node_id id) {
  const sequencer::member_options options(
      "lines", id, {{1, address("unix:1.socket")}, {2, address("unix:2.socket")}, {3, address("unix:3.socket")}});
  printer out;
  const auto self = co_await sequencer::member::open(env, options, out);
  task_group running(env.get_executor());
  running.spawn(serve(env, options.members.at(id), *self));
  running.spawn(talk(env, *self, id));
  co_await running.join_passing_cancellation();
}

int main(int argc, char** argv) {
  if (argc == 1) return std::cerr << "usage: ordered_lines 1 (or 2, or 3)\n", 2;
  return run(argc, argv, [](real::env& env, const auto& given) { return take_part(env, given.number(0)); });
}
