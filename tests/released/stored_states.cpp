// stored_states shipping|sequencer FIRST LAST: runs three members in the current folder, adds the guests with these
// numbers, and prints each member's guests as one line. write.sh builds it against a release, and the tests against
// this checkout.
#include "small/three_ways/guest_book.hpp"

#include <lockstep/run.hpp>
#include <lockstep/sequencer/state_member.hpp>
#include <lockstep/shipping/member.hpp>

#include <iostream>

using namespace std::chrono_literals;

namespace {

constexpr int guest_after_promotion = 20;

template <class Member>
using members = std::map<node_id, std::unique_ptr<Member>>;

template <class Member>
awaitable<void> add_guest(real::env& env, members<Member>& group, std::string name) {
  for (;;) {
    const raft::group_answer done = co_await group[1]->apply(as_bytes(name), 5s);
    if (done.ok()) co_return;
    co_await sleep_for(env, 20ms);
  }
}

template <class Member, class Options>
awaitable<void> run_group(real::env& env, program_arguments given) {
  std::map<node_id, address> addresses;
  for (node_id id = 1; id <= 3; ++id) addresses.emplace(id, address("unix:" + std::to_string(id) + ".socket"));
  std::map<node_id, guest_book> books;
  members<Member> group;
  for (node_id id = 1; id <= 3; ++id) {
    Options options(given[0], id, addresses);
    options.snapshots.snapshot_after_records = 16;
    options.snapshots.keep_log_bytes = 1;
    auto opened = co_await Member::open(env, options, books[id]);
    group[id] = std::move(opened);
  }
  task_group running(env.get_executor());
  for (node_id id = 1; id <= 3; ++id) running.spawn(serve(env, *group[id], addresses.at(id)));

  for (int guest = given.number<int>(1); guest <= given.number<int>(2); ++guest) {
    if constexpr (std::is_same_v<Member, shipping::member>) {
      if (guest == guest_after_promotion) (void)co_await group[2]->promote();  // a second epoch in the lineage
    }
    const std::string name = std::to_string(guest);
    co_await add_guest<Member>(env, group, name);
    for (node_id id = 1; id <= 3; ++id) {
      while (!books[id].names.contains(name)) co_await sleep_for(env, 5ms);
    }
  }
  for (const auto& [id, book] : books) {
    for (const std::string& name : book.names) std::cout << name << ' ';
    std::cout << '\n';
  }
  running.cancel();
  co_await running.join();
}

}  // namespace

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    return given.at(0) == "shipping" ? run_group<shipping::member, shipping::member_options>(env, given)
                                     : run_group<sequencer::state_member, sequencer::state_options>(env, given);
  });
}
