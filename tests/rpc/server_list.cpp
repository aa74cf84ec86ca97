#include "lockstep/rpc/detail/server_list.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

namespace lockstep::server_list_test {
namespace {

using testing::ElementsAre;

address at(const std::string& host) { return {host, 1}; }

// The members 1 to 3 advertise the hosts n1 to n3.
struct rpc_server_list : testing::Test {
  void give(const std::vector<std::string>& hosts) {
    std::vector<address> given;
    given.reserve(hosts.size());
    for (const std::string& each : hosts) given.push_back(at(each));
    list = detail::server_list(given);
    for (const node_id id : {1U, 2U, 3U}) {
      list.add(at("n" + std::to_string(id)));
      list.advertise(id, at("n" + std::to_string(id)));
    }
    attempt(given.front());
  }
  void attempt(const address& where) {
    current = where;
    if (!answering.contains(where.host)) return list.fail(where, "refused");
    list.meet(where, answering.at(where.host));
  }
  /// The hosts of at most `count` attempts to reach `member`.
  std::vector<std::string> seek(node_id member, std::size_t count = 9) {
    std::vector<std::string> hosts;
    while (hosts.size() < count && !list.reaches(current, member)) {
      attempt(list.next_way_to(member, current).value_or(current));
      hosts.push_back(current.host);
    }
    return hosts;
  }
  std::vector<std::string> go_on(std::size_t count) {
    std::vector<std::string> hosts;
    while (hosts.size() < count) {
      attempt(list.after(current));
      hosts.push_back(current.host);
    }
    return hosts;
  }

  detail::server_list list{{}};
  std::map<std::string, node_id> answering = {{"a", 1}, {"b", 2}, {"c", 3}};
  address current;
};

TEST_F(rpc_server_list, tries_the_given_addresses_first_and_remembers_their_nodes) {
  give({"a", "b", "c"});
  EXPECT_THAT(seek(3), ElementsAre("b", "c"));
  EXPECT_THAT(seek(2), ElementsAre("b"));
  EXPECT_THAT(seek(1), ElementsAre("a"));
}

TEST_F(rpc_server_list, goes_straight_to_an_advertised_address_that_was_given_too) {
  answering = {{"n1", 1}, {"n2", 2}, {"n3", 3}};
  give({"n1", "n2", "n3"});
  EXPECT_THAT(seek(3), ElementsAre("n3"));
}

TEST_F(rpc_server_list, leaves_an_advertised_address_of_another_member) {
  answering = {{"n1", 3}, {"n2", 1}, {"n3", 2}};
  give({"n2", "n3", "n1"});
  EXPECT_THAT(seek(3), ElementsAre("n3", "n1"));
  EXPECT_THAT(seek(1), ElementsAre("n2"));
}

TEST_F(rpc_server_list, finds_a_member_whose_port_is_forwarded_anew) {
  give({"a", "b"});
  EXPECT_THAT(seek(3, 4), ElementsAre("b", "n3", "a", "n3"));
  answering["b"] = 3;
  EXPECT_THAT(seek(3), ElementsAre("a", "b"));
}

TEST_F(rpc_server_list, takes_a_node_without_an_id_for_the_member_that_advertises_its_address) {
  answering = {{"a", 0}, {"n2", 0}};
  give({"a"});
  EXPECT_THAT(seek(2), ElementsAre("n2"));
}

TEST_F(rpc_server_list, does_not_believe_the_id_of_another_group) {
  answering["n2"] = 2;
  give({"a", "b"});
  EXPECT_THAT(seek(2), ElementsAre("b"));
  list.disown(at("b"));
  EXPECT_FALSE(list.is_needless(at("n2")));
  EXPECT_THAT(seek(2), ElementsAre("n2"));
}

TEST_F(rpc_server_list, goes_beyond_a_node_with_the_right_id_until_the_search_has_ended) {
  answering["n2"] = 2;
  give({"a", "b"});
  EXPECT_THAT(seek(2), ElementsAre("b"));
  attempt(at("a"));
  EXPECT_THAT(seek(2), ElementsAre("n2"));
}

TEST_F(rpc_server_list, returns_to_where_an_ended_search_has_found_the_member) {
  give({"a", "b"});
  EXPECT_THAT(seek(2), ElementsAre("b"));
  list.end_search();
  attempt(at("a"));
  EXPECT_THAT(seek(2), ElementsAre("b"));
}

TEST_F(rpc_server_list, passes_over_what_a_member_advertises_while_a_given_address_reaches_it) {
  give({"a", "b", "c"});
  EXPECT_THAT(go_on(4), ElementsAre("b", "c", "a", "b"));
  answering.erase("c");
  EXPECT_THAT(go_on(3), ElementsAre("c", "n3", "a"));
}

TEST_F(rpc_server_list, returns_to_the_given_addresses_after_a_lost_connection) {
  answering = {{"c", 3}};
  give({"a", "b", "c"});
  EXPECT_THAT(go_on(2), ElementsAre("b", "c"));
  list.begin_round();
  answering.clear();
  attempt(current);
  EXPECT_THAT(go_on(7), ElementsAre("a", "b", "c", "n1", "n2", "n3", "a"));
}

TEST_F(rpc_server_list, an_advertised_address_names_the_group_only_if_the_client_shares_the_addresses) {
  give({"door", "n2"});
  list.meet(at("door"), 1);
  list.meet(at("n3"), 3);
  list.meet(at("n2"), 1);
  EXPECT_TRUE(list.may_name_group(at("door")));
  EXPECT_FALSE(list.may_name_group(at("n3")));
  list.meet(at("n2"), 2);
  list.fail(at("n2"), "refused");
  EXPECT_TRUE(list.may_name_group(at("n3")));
}

}  // namespace
}  // namespace lockstep::server_list_test
