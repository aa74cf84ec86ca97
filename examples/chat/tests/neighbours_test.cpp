#include "chat/neighbours.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::chat {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

constexpr std::uint64_t second = 1'000'000'000;
constexpr std::uint64_t now = 1'729'514'098 * second;

introduction second_node() {
  introduction of;
  of.node = 2;
  of.wall_ns = now;
  of.with.flags = "none";
  of.with.seed_nodes = {{1, {"127.0.0.1", 5001}}, {2, {"127.0.0.1", 5002}}};
  return of;
}

TEST(chat_neighbours, equal_setups_have_no_differences) {
  const introduction other = second_node();
  EXPECT_THAT(differences(1, other.with, other, now + 2 * second), IsEmpty());
  setup by_name = other.with;
  by_name.seed_nodes[1] = {"localhost", 5001};
  EXPECT_THAT(differences(1, by_name, other, now), IsEmpty()) << "the same place, under another name";
}

TEST(chat_neighbours, flags_that_differ_are_named_with_both_nodes) {
  introduction other = second_node();
  const setup own = other.with;
  other.with.flags = "--majority-gate --quorum-acks";
  EXPECT_THAT(differences(1, own, other, now),
              ElementsAre(HasSubstr("node_2 runs with the flags --majority-gate --quorum-acks, and node_1 with none")));
}

TEST(chat_neighbours, each_entry_of_seed_nodes_that_differs_is_named) {
  const introduction other = second_node();
  setup own = other.with;
  own.seed_nodes[1].port = 5004;
  own.seed_nodes.erase(2);
  own.seed_nodes[3] = {"127.0.0.1", 5003};
  EXPECT_THAT(
      differences(1, own, other, now),
      ElementsAre(HasSubstr("node_1 is at 127.0.0.1:5004 in the file of node_1, and at 127.0.0.1:5001 in that"),
                  HasSubstr("node_2 is missing in the file of node_1, and at 127.0.0.1:5002 in that of node_2"),
                  HasSubstr("node_3 is at 127.0.0.1:5003 in the file of node_1, and missing in that of node_2")));
}

TEST(chat_neighbours, a_wrong_clock_is_named) {
  introduction other = second_node();
  const setup own = other.with;
  other.wall_ns = now + 10 * 86'400 * second;
  EXPECT_THAT(differences(1, own, other, now),
              ElementsAre(HasSubstr("node_2 is about 10 days ahead of that of node_1")));
  other.wall_ns = now - 14 * 60 * second;
  EXPECT_THAT(differences(1, own, other, now), ElementsAre(HasSubstr("node_2 is about 14 minutes behind")));
}

TEST(chat_neighbours, an_introduction_is_read_as_it_was_written) {
  introduction of = second_node();
  of.why_unreached = "Connection refused";
  byte_buffer bytes;
  encode(bytes, of);
  const std::optional<introduction> read = decode_introduction(bytes.view());
  ASSERT_TRUE(read);
  EXPECT_EQ(read->node, of.node);
  EXPECT_EQ(read->wall_ns, of.wall_ns);
  EXPECT_EQ(read->with.flags, of.with.flags);
  EXPECT_EQ(read->with.seed_nodes, of.with.seed_nodes);
  EXPECT_EQ(read->why_unreached, of.why_unreached);
  for (std::size_t size = 0; size != bytes.size(); ++size) {
    EXPECT_FALSE(decode_introduction(bytes.view().first(size))) << size;
  }
}

}  // namespace
}  // namespace lockstep::chat
