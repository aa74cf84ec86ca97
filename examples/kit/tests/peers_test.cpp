#include "kit/peers.hpp"

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <stdexcept>
#include <string>

namespace lockstep::examples {
namespace {

using peers = std::map<node_id, std::string>;

std::string why_refused(const std::function<void()>& what) {
  try {
    what();
  } catch (const std::invalid_argument& error) {
    return error.what();
  }
  return "it was taken";
}

TEST(kit_peers, lists_of_peers_are_read_as_one) {
  const peers all{{1, "a:1"}, {2, "b:2"}, {3, "[::1]:3"}};
  EXPECT_EQ(parse_peers({"1=a:1,2=b:2,3=[::1]:3"}), all);
  EXPECT_EQ(parse_peers({"3=[::1]:3", "2=b:2,1=a:1"}), all);
  EXPECT_EQ(parse_peers({" 1=a:1, 2=b:2 ,\n3=[::1]:3 "}), all) << "as people write lists";
}

TEST(kit_peers, a_node_or_an_address_twice_is_refused_and_both_are_named) {
  EXPECT_EQ(why_refused([] { (void)parse_peers({"1=a:1,1=b:2"}); }), "node 1 is listed twice: a:1 and b:2");
  EXPECT_EQ(why_refused([] { (void)parse_peers({"1=a:1", "2=a:1"}); }), "nodes 1 and 2 have the same address a:1");
}

TEST(kit_peers, a_malformed_peer_is_refused) {
  for (const char* const text : {"", "a:1", "=a:1", "0=a:1", "x=a:1", "1=a:1,", "1=a", "1="}) {
    EXPECT_THROW((void)parse_peers({text}), std::invalid_argument) << text;
  }
}

TEST(kit_peers, a_member_has_a_port_that_the_others_know) {
  EXPECT_EQ(parse_member_address("[::1]:3"), address("::1", 3));
  const std::string why = "'a:0': the others cannot find a node at port 0";
  EXPECT_EQ(why_refused([] { (void)parse_member_address("a:0"); }), why);
  EXPECT_EQ(why_refused([] { (void)parse_peers({"1=a:1,2=a:0"}); }), why);
}

TEST(kit_peers, this_node_must_be_among_the_peers_with_its_listen_address) {
  const peers all{{1, "a:1"}, {2, "b:2"}, {3, "c:3"}};
  EXPECT_NO_THROW(check_peers(all, 2, address("b", 2)));
  EXPECT_EQ(why_refused([&] { check_peers(all, 4, address("b", 2)); }),
            "--id 4 is not among the nodes of --peer: 1, 2, 3");
  EXPECT_EQ(why_refused([&] { check_peers(all, 1, address("b", 2)); }), "--listen b:2 differs from --peer 1=a:1");
}

TEST(kit_peers, a_node_that_listens_on_all_addresses_needs_only_its_port) {
  const peers all{{1, "a:1"}, {2, "b:2"}, {3, "c:3"}};
  EXPECT_NO_THROW(check_peers(all, 2, address("0.0.0.0", 2)));
  EXPECT_NO_THROW(check_peers(all, 2, address("::", 2)));
  EXPECT_EQ(why_refused([&] { check_peers(all, 1, address("0.0.0.0", 2)); }),
            "--listen 0.0.0.0:2 differs from --peer 1=a:1");
}

TEST(kit_peers, an_even_number_is_refused) {
  EXPECT_NO_THROW(check_peers({{1, "a:1"}}, 1, address("a", 1)));
  EXPECT_EQ(why_refused([] {
              check_peers({{1, "a:1"}, {2, "b:2"}}, 1, address("a", 1));
            }),
            "--peer names 2 nodes (1, 2): an even number survives no more failures than 1, name an odd number");
}

TEST(kit_peers, peers_that_the_group_does_not_have_are_named) {
  const peers group{{1, "a:1"}, {2, "b:2"}, {3, "c:3"}};
  EXPECT_EQ(disagreement(group, group), "");
  EXPECT_EQ(disagreement(group, {{1, "a:1"}}),
            "--peer names the nodes 1, 2, 3, and the group of this data directory has 1");
  EXPECT_EQ(disagreement({{1, "a:1"}, {2, "b:9"}, {3, "c:3"}}, group),
            "--peer says 2=b:9, and the group of this data directory 2=b:2");
}

TEST(kit_peers, all_have_moved_when_no_address_is_left) {
  const peers three{{1, "a:1"}, {2, "b:2"}, {3, "c:3"}};
  EXPECT_TRUE(have_all_moved({{1, "x:1"}, {2, "x:2"}, {3, "x:3"}}, three));
  EXPECT_FALSE(have_all_moved({{1, "x:1"}, {2, "x:2"}, {3, "c:3"}}, three)) << "node 3 is found by the others";
  EXPECT_FALSE(have_all_moved({{1, "x:1"}, {2, "x:2"}}, three)) << "node 3 has no new address";
  EXPECT_FALSE(have_all_moved(three, three));
  EXPECT_FALSE(have_all_moved({}, three));
  EXPECT_NO_THROW(check_peers({{1, "a:1"}, {2, "b:2"}}, 1, address("a", 1), false))
      << "a group that exists may be even";
}

}  // namespace
}  // namespace lockstep::examples
