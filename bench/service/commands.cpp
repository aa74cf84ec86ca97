// commands COUNT: three members of a service and a client with 64 puts of 256 bytes in flight, in the current folder.
// Under Raft it uses only what 0.2.0 had, so that instructions.sh can build it against that release too. The macros
// UNDER_SEQUENCER and UNDER_SHIPPING choose another engine.
#if defined(UNDER_SEQUENCER)
#include <lockstep/sequencer/service.hpp>
#elif defined(UNDER_SHIPPING)
#include <lockstep/shipping/service.hpp>
#endif
#include <lockstep.hpp>

using namespace lockstep;

struct put {
  std::string key;
  std::string value;
};
struct store {
  std::map<std::string, std::string> all;
  std::uint64_t apply(const put& it, const raft::context& now) { return all[it.key] = it.value, now.at.index; }
};

#if defined(UNDER_SEQUENCER)
using storing = sequencer::service<store, put>;
sequencer::state_options without_syncs() {
  sequencer::state_options options;
  options.ordering.log.sync = sync_policy::never;
  return options;
}
#elif defined(UNDER_SHIPPING)
using storing = shipping::service<store, put>;
shipping::member_options without_syncs() {
  shipping::member_options options;
  options.log.sync = sync_policy::never;
  options.min_followers = 1;
  return options;
}
#else
using storing = raft::service<store, put>;
raft::node_options without_syncs() {
  raft::node_options options;
  options.log.sync = sync_policy::never;
  return options;
}
#endif

awaitable<void> write(storing::client<real::env>& client, std::uint64_t& left) {
  for (put next{{}, std::string(256, 'x')}; left != 0;) {
    next.key = "key " + std::to_string(left-- % 1000);
    (void)co_await client.apply(next);
  }
}

awaitable<void> measure(real::env& env, std::uint64_t left) {
  const raft::cluster cluster("bench", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});
  const auto options = without_syncs();
  task_group members(env.get_executor());
  for (node_id id = 1; id <= 3; ++id) members.spawn(storing::member(env, cluster, id, {}, options));
  storing::client client(env, cluster);
  task_group writers(env.get_executor());
  for (int count = 0; count < 64; ++count) writers.spawn(write(client, left));
  co_await writers.join();
  std::_Exit(0);
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) { return measure(env, given.number(0)); });
}
