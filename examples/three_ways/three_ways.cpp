// Replicates one state in five ways, in the simulator, and prints what each way loses under three faults.
#include "guest_book.hpp"

#include <lockstep/sequencer/state_member.hpp>
#include <lockstep/shipping/member.hpp>
#include <lockstep/sim.hpp>

#include <iostream>
using namespace std::chrono_literals;

const std::map<node_id, address> members{{1, address("n1:1")}, {2, address("n2:1")}, {3, address("n3:1")}};

struct experiment {
  std::array<sim::node*, 4> nodes{};  // by id, as are the books
  std::array<guest_book, 4> books;
  node_id leader = 0;
  node_id promoted = 0;  // the operator's choice
  bool is_open = true;
  std::vector<std::string> acknowledged;
  duration last_answer{0}, longest_pause{0};
};

// --- the three ways: each opens a member

template <std::size_t Followers>
struct by_shipping {
  using member = shipping::basic_member<sim::env>;
  static shipping::member_options options(node_id id) {
    shipping::member_options made("book", id, members);
    made.min_followers = Followers;
    return made;
  }
};

template <bool NeedsMajority>
struct by_sequencer {
  using member = sequencer::basic_state_member<sim::env>;
  static sequencer::state_options options(node_id id) {
    sequencer::state_options made("book", id, members);
    made.majority_gate = made.quorum_acks = NeedsMajority;
    return made;
  }
};

struct by_raft {
  using member = raft::basic_member<sim::env, guest_book>;
  static raft::node_options options(node_id id) {
    raft::node_options made;
    made.cluster = "book";
    made.core.id = id;
    for (const auto& [each, where] : members) made.members[each] = where.to_string();
    return made;
  }
};

// --- the same for all: each node has a client that signs the book ten times a second

template <class Way>
awaitable<void> sign(sim::env& env, typename Way::member& self, node_id id, sim::simulation& run, experiment& all) {
  while (all.is_open) {
    if (self.leads()) all.leader = id;
    if constexpr (requires { self.promote(); }) {  // the others elect their leaders
      if (all.promoted == id) (void)co_await self.promote();
    }
    const std::string name = std::to_string(env.random());
    const raft::group_answer done = co_await self.apply(as_bytes(name), 500ms);
    if (done.ok()) {
      all.acknowledged.push_back(name);
      all.longest_pause = std::max(all.longest_pause, run.in().elapsed() - all.last_answer);
      all.last_answer = run.in().elapsed();
    }
    co_await sleep_for(env, 100ms);
  }
}

template <class Way>
awaitable<void> take_part(sim::env& env, node_id id, sim::simulation& run, experiment& all) {
  all.books[id] = {};
  auto options = Way::options(id);
  options.directory = "/book";
  const auto self = co_await Way::member::open(env, options, all.books[id]);
  task_group running(env.get_executor());
  running.spawn(serve(env, *self, members.at(id)));
  running.spawn(sign<Way>(env, *self, id, run, all));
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
  world.run_for(5s);
  if (what == fault::leader_crashes) leader.start();
  world.net().rejoin(leader);
  world.net().rejoin(*all.nodes[follower]);
}

template <class Way>
void try_out(sim::simulation& run, fault what) {
  const auto all = std::make_shared<experiment>();
  run.keep(all);
  for (node_id id = 1; id <= 3; ++id) {
    const auto program = [&run, &all = *all, id](sim::env& env) { return take_part<Way>(env, id, run, all); };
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

template <class Way>
void print_row(const char* way) {
  std::cout << "| " << way << " |";
  for (const fault what : {fault::leader_crashes, fault::leader_cut_off, fault::all_cut_off}) {
    const sim::scenario one{way, "", [what](sim::simulation& run) { try_out<Way>(run, what); }};
    if (const auto failure = sim::run_seed(one, {}).failure) throw std::runtime_error(*failure);
  }
  std::cout << '\n';
}

int main() try {
  std::cout << "| way | the leader crashes | the leader is cut off | all are cut off |\n|---|---|---|---|\n";
  print_row<by_shipping<0>>("leader with followers");
  print_row<by_shipping<1>>("the same, `min_followers = 1`");
  print_row<by_sequencer<false>>("sequencer without a majority");
  print_row<by_sequencer<true>>("sequencer");
  print_row<by_raft>("Raft");
} catch (const std::exception& error) {
  std::cerr << "\nthree_ways: " << error.what() << '\n';
  return 1;
}
