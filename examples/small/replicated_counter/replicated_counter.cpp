// A counter replicated on three processes. Run `replicated_counter 1`, 2 and 3 in one folder; one may fail.
#include <lockstep.hpp>

#include <iostream>
using namespace lockstep;

struct counter {
  std::uint64_t sum = 0;

  void apply(const replicated::entry& next, byte_buffer& result) {  // may depend only on the state and the entry
    sum += next.payload.size();
    field_writer(result).number(sum);
  }
  awaitable<void> snapshot(replicated::snapshot_sink& to) {
    byte_buffer bytes;
    field_writer(bytes).number(sum);
    co_await to.write(bytes.view());
  }
  awaitable<void> restore(replicated::snapshot_source& from) {
    std::array<std::byte, sizeof sum> bytes;
    co_await replicated::read_whole(from, bytes);
    sum = load_le<std::uint64_t>(bytes.data());
  }
};

awaitable<void> count(real::env& env, raft::node<counter>& node) {
  for (;;) {
    co_await sleep_for(env, std::chrono::milliseconds(100));
    const raft::outcome done = co_await node.propose(as_bytes("x"), std::chrono::seconds(2));
    if (done.ok()) std::cout << load_le<std::uint64_t>(done.result.data()) << std::endl;  // on the leader only
  }
}

awaitable<void> take_part(real::env& env, node_id id) {
  raft::node_options options;
  options.core.id = id;
  options.cluster = "counter";
  options.directory = "member" + std::to_string(id);
  options.members = {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}};
  counter machine;
  const auto node = co_await raft::node<counter>::open(env, options, machine);
  task_group running(env.get_executor());
  running.spawn(serve(env, address(options.members[id]), *node));
  running.spawn(count(env, *node));
  co_await running.join_passing_cancellation();
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const auto& given) { return take_part(env, given.number(0)); });
}
