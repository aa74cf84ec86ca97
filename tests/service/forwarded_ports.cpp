// A client reaches the members only at other addresses than those that they advertise.
#include "banks.hpp"
#include "each_engine.hpp"
#include "gateway.hpp"

#include <algorithm>
#include <optional>
#include <vector>

namespace lockstep::raft::test::forwarding {
namespace {

// The advertised addresses are silent, so each attempt at one would cost a second.
class forwarded_ports : public engine_fixture {
 protected:
  static constexpr duration no_detour = 500ms;

  forwarded_ports() {
    std::vector<address> targets;
    for (const auto& [id, where] : group.cluster().members) targets.emplace_back(where);
    forwarder.emplace(run, targets);
  }

  node_id start_bank() {
    start<v1::service>();
    auto client = client_of<v1::service>();
    (void)get(client.apply(one));
    const node_id leader = get(client.untyped().group(1s)).leader;
    get(client.close());
    for (const node_id id : {1U, 2U, 3U}) run.in().net().block(*visitors_machine, group.member(id));
    return leader;
  }
  auto bank_through(const std::vector<node_id>& doors, client_options options = client_options()) {
    for (const node_id id : doors) options.members.push_back(forwarder->doors.at(id - 1));
    return client_of<v1::service>(std::move(options));
  }

  std::optional<lockstep::test::gateway> forwarder;
  const v1::deposit one{"ann", 1};
};
INSTANTIATE_TEST_SUITE_P(, forwarded_ports, all_engines(), engine_name);

TEST_P(forwarded_ports, serve_at_once_in_any_order) {
  (void)start_bank();
  std::vector<node_id> doors = {1, 2, 3};
  int balance = 1;
  do {
    auto client = bank_through(doors);
    EXPECT_EQ(get(client.apply(one, no_detour)).balance, ++balance);
    auto reader = bank_through(doors);
    EXPECT_NO_THROW((void)get(reader.read(v1::show{"ann"}, no_detour)));
    auto changes = client.watch();
    const auto first = begin(changes.next());
    wait_until([&] { return first->ended; }, no_detour);
  } while (std::next_permutation(doors.begin(), doors.end()));
}

TEST_P(forwarded_ports, need_not_reach_each_member) {
  const node_id leader = start_bank();
  auto client = bank_through({leader % 3 + 1, leader});
  EXPECT_EQ(get(client.apply(one, no_detour)).balance, 2);
}

TEST_P(forwarded_ports, lead_to_each_next_leader) {
  if (GetParam() != "raft") GTEST_SKIP() << "only Raft hands over to any member on request";
  node_id leader = start_bank();
  auto client = bank_through({3, 2, 1});
  for (int balance = 2; balance < 8; ++balance) {
    leader = leader % 3 + 1;
    ASSERT_TRUE(get(client.untyped().transfer(leader, no_detour)).ok());
    run.in().run_for(2s);
    EXPECT_EQ(get(client.apply(one, no_detour)).balance, balance);
  }
}

TEST_P(forwarded_ports, outlast_a_lost_leader) {
  if (GetParam() == "shipping") GTEST_SKIP() << "it elects no leader";
  const node_id leader = start_bank();
  auto client = bank_through({leader % 3 + 1, (leader + 1) % 3 + 1, leader});
  auto changes = client.watch();
  (void)get(changes.next());
  (void)get(client.apply(one, no_detour));
  EXPECT_TRUE(get(changes.next()).change);
  run.in().net().isolate(group.member(leader));
  EXPECT_EQ(get(client.apply(one, 20s)).balance, 3);
  EXPECT_TRUE(get(changes.next()).change);
  EXPECT_EQ(get(client.apply(one, no_detour)).balance, 4);
}

TEST_P(forwarded_ports, that_reach_only_followers_are_named_as_the_fault) {
  const node_id leader = start_bank();
  const auto names_fault = AllOf(HasSubstr("only followers were reached: their leader, node " + std::to_string(leader)),
                                 HasSubstr(address(group.cluster().members.at(leader)).to_string()));
  std::string outage;
  client_options options;
  options.on_watch_outage = [&outage](const watch_outage& it) { outage = it.text; };
  auto client = bank_through({leader % 3 + 1, (leader + 1) % 3 + 1}, options);
  for (const duration limit : {300ms, 2500ms, 7000ms}) EXPECT_THAT(refusal_of(client.apply(one, limit)), names_fault);
  if (is_raft()) return;  // its followers serve watches
  auto changes = client.watch();
  const auto first = begin(changes.next());
  wait_until([&] { return !outage.empty(); });
  EXPECT_THAT(outage, names_fault);
  get(client.close());
  wait_until([&] { return first->ended; });
}

TEST_P(forwarded_ports, leave_the_advertised_address_for_a_leader_that_none_reaches) {
  const node_id leader = start_bank();
  run.in().net().unblock(*visitors_machine, group.member(leader));
  auto client = bank_through({leader % 3 + 1, (leader + 1) % 3 + 1});
  EXPECT_EQ(get(client.apply(one, no_detour)).balance, 2);
}

// For all that the client can tell, another group of this name runs at the advertised addresses.
TEST_P(forwarded_ports, to_a_member_without_a_group_do_not_let_an_advertised_address_choose_one) {
  for (const node_id id : {1U, 3U}) run.in().net().block(group.member(2), group.member(id));
  start<v1::service>();
  auto direct = client_of<v1::service>(at(2));
  EXPECT_EQ(get(direct.apply(one, 30s)).balance, 1);

  auto client = bank_through({2});
  EXPECT_THAT(refusal_of(client.apply(one, 3s)), HasSubstr("no given address has named its group yet"));
  for (const node_id id : {1U, 3U}) run.in().net().unblock(group.member(2), group.member(id));
  EXPECT_EQ(get(client.apply(one, 30s)).balance, 2);
}

}  // namespace
}  // namespace lockstep::raft::test::forwarding
