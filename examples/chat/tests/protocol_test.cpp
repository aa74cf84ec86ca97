#include "chat/protocol.hpp"

#include <gtest/gtest.h>

namespace lockstep::chat {
namespace {

node_status some_status() {
  node_status made;
  made.node = 1;
  made.leader = 3;
  made.term = 2;
  made.last = {2, 7, 0x1234};
  made.log_time_ns = 5;
  made.trouble = "none";
  made.members = {{1, "a:1", true}, {3, "c:3", false}};
  made.clients = {{101, 1}, {102, 3}};
  return made;
}

TEST(chat_protocol, an_item_holds_several_events) {
  byte_buffer item;
  encode_event(item, truncated{4});
  encode_event(item, some_status());
  encode_event(item, ordered_message{{2, 5, 9}, 77, 101, "Hello"});
  const auto events = decode_events(item.view());
  ASSERT_TRUE(events);
  ASSERT_EQ(events->size(), 3u);
  EXPECT_EQ(std::get<truncated>(events->at(0)).keep, 4u);
  const node_status& status = std::get<node_status>(events->at(1));
  EXPECT_EQ(status.last, some_status().last);
  EXPECT_EQ(status.members.at(1).where, "c:3");
  EXPECT_EQ(status.clients, some_status().clients);
  const ordered_message& last = std::get<ordered_message>(events->at(2));
  EXPECT_EQ(last.at, (position{2, 5, 9}));
  EXPECT_EQ(last.client, 101u);
  EXPECT_EQ(last.text, "Hello");
}

TEST(chat_protocol, bytes_that_end_too_early_are_refused) {
  byte_buffer item;
  encode_event(item, some_status());
  for (std::size_t size = 1; size != item.size(); ++size) EXPECT_FALSE(decode_events(item.view().first(size))) << size;
  EXPECT_FALSE(decode_node_status(item.view()));
  EXPECT_FALSE(decode_submission(item.view().first(24)) && decode_submission(item.view().first(23)));
}

}  // namespace
}  // namespace lockstep::chat
