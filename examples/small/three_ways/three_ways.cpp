// Replicates one service in five ways, in the simulator, and prints what each way loses under three faults.
#include <lockstep/service.hpp>
#include <lockstep/sim.hpp>

#include <iostream>
using namespace lockstep;
using namespace std::chrono_literals;

struct signature {
  std::string name;
};
struct book {
  std::set<std::string> names;
  void apply(const signature& guest, const replicated::context&) { names.insert(guest.name); }
};

const replicated::cluster book_cluster("book", {{1, "n1:1"}, {2, "n2:1"}, {3, "n3:1"}});

struct experiment {
  std::array<sim::node*, 4> nodes{};  // by id, as are the books
  std::array<book, 4> books;
  node_id leader = 0;
  node_id promoted = 0;  // the operator's choice
  bool is_open = true;
  std::vector<std::string> acknowledged;
  duration last_answer{0}, longest_pause{0};
};

// Each node has a client that signs the book ten times a second.
template <class Member>
awaitable<void> sign(sim::env& env, Member& self, node_id id, sim::simulation& run, experiment& all) {
  while (all.is_open) {
    if (self.leads()) all.leader = id;
    if constexpr (requires { self.untyped().promote(); }) {  // the others elect their leaders
      if (all.promoted == id) (void)co_await self.untyped().promote();
    }
    const signature guest{std::to_string(env.random())};
    try {
      co_await self.apply(guest, 500ms);
      all.acknowledged.push_back(guest.name);
      all.longest_pause = std::max(all.longest_pause, run.in().elapsed() - all.last_answer);
      all.last_answer = run.in().elapsed();
    } catch (const replicated::call_error&) {  // the pause goes on
    }
    co_await sleep_for(env, 100ms);
  }
}

template <class Service>
awaitable<void> take_part(sim::env& env, node_id id, typename Service::engine_options options, sim::simulation& run,
                          experiment& all) {
  all.books[id] = {};
  const auto self = co_await Service::open(env, book_cluster, id, all.books[id], "/book", options);
  task_group running(env.get_executor());
  running.spawn(self->run());
  running.spawn(sign(env, *self, id, run, all));
  co_await running.join_passing_cancellation();
}

enum class fault { leader_crashes, leader_cut_off, all_cut_off };

// Each fault lasts 10 s. After 5 s the operator promotes a follower, unless all nodes are cut off.
void inject(fault what, sim::world& world, experiment& all) {
  sim::node& leader = *all.nodes[all.leader];
  const node_id follower = all.leader % 3 + 1;
  if (what == fault::leader_crashes) leader.crash();
  if (what != fault::leader_crashes) world.net().isolate(leader);
  if (what == fault::all_cut_off) world.net().isolate(*all.nodes[follower]);
  world.run_for(5s);
  if (what != fault::all_cut_off) all.promoted = follower;
  world.run_for(7s);  // a promotion waits 5 s for a silent leader
  if (what == fault::leader_crashes) leader.start();
  world.net().rejoin(leader);
  world.net().rejoin(*all.nodes[follower]);
}

template <class Service>
void try_out(sim::simulation& run, const typename Service::engine_options& options, fault what) {
  const auto all = std::make_shared<experiment>();
  run.keep(all);
  for (node_id id = 1; id <= 3; ++id) {
    const auto program = [&run, &all = *all, options, id](sim::env& env) {
      return take_part<Service>(env, id, options, run, all);
    };
    all->nodes[id] = &run.add("n" + std::to_string(id), program);
  }
  run.in().run_for(10s);
  all->longest_pause = 0s;
  inject(what, run.in(), *all);
  run.in().run_for(20s);
  all->is_open = false;
  run.in().run_for(5s);
  const std::set<std::string>& names = all->books[1].names;
  run.require(names == all->books[2].names && names == all->books[3].names, "the books differ");
  run.require(run.in().elapsed() - all->last_answer < 6s, "the group has not recovered");
  const auto lost = std::ranges::count_if(all->acknowledged, [&](const auto& each) { return !names.contains(each); });
  std::cout << " " << lost << " lost, " << std::chrono::round<std::chrono::seconds>(all->longest_pause).count()
            << " s |";
}

template <class Service>
void print_row(const char* way, const typename Service::engine_options& options = {}) {
  std::cout << "| " << way << " |";
  for (const fault what : {fault::leader_crashes, fault::leader_cut_off, fault::all_cut_off}) {
    const sim::scenario one{way, "", [&](sim::simulation& run) { try_out<Service>(run, options, what); }};
    if (const auto failure = sim::run_seed(one, {}).failure) throw std::runtime_error(*failure);
  }
  std::cout << '\n';
}

int main() try {
  std::cout << "| way | the leader crashes | the leader is cut off | all are cut off |\n|---|---|---|---|\n";
  shipping::member_options with_follower;
  with_follower.min_followers = 1;
  sequencer::state_options without_majority;
  without_majority.majority_gate = without_majority.quorum_acks = false;
  print_row<shipping::service<book, signature>>("leader with followers");
  print_row<shipping::service<book, signature>>("the same, `min_followers = 1`", with_follower);
  print_row<sequencer::service<book, signature>>("sequencer without a majority", without_majority);
  print_row<sequencer::service<book, signature>>("sequencer");
  print_row<raft::service<book, signature>>("Raft");
} catch (const std::exception& error) {
  std::cerr << "\nthree_ways: " << error.what() << '\n';
  return 1;
}
