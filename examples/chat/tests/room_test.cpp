#include "chat/room.hpp"

#include "chat/client.hpp"

#include "run.hpp"
#include "support/process.hpp"

#include <gtest/gtest.h>

namespace lockstep::chat {
namespace {

// An order that never calls status_changed(), as when a disk stalls or recovers.
class silent_order final : public order {
 public:
  explicit silent_order(real::env& env) : nodes_(env, alone()) {}

  std::string why_not;

  [[nodiscard]] std::string trouble() const override { return why_not; }
  awaitable<std::optional<sequencer::answer>> submit(sequencer::submission of, duration /*limit*/) override {
    sequencer::answer told;
    told.sender = of.sender;
    told.n = told.index = of.n;
    co_return told;
  }

  [[nodiscard]] channel_options hello() const override { return nodes_.hello(); }
  void serve_on(server& /*by*/) override {}
  [[nodiscard]] const std::map<node_id, address>& members() const override { return members_; }
  mesh& nodes() override { return nodes_; }
  std::string why_unreached(node_id /*which*/) override { return ""; }
  awaitable<void> run() override { co_return; }
  awaitable<void> close() override { return nodes_.close(); }
  std::vector<ordered_message> read(index_t /*first*/, std::size_t /*max_bytes*/) override { return {}; }
  [[nodiscard]] index_t loaded() const override { return 0; }
  [[nodiscard]] node_id leader() const override { return 1; }
  [[nodiscard]] epoch_t term() const override { return 1; }
  [[nodiscard]] std::uint64_t log_time_ns() const override { return 1; }
  [[nodiscard]] std::uint64_t repairs() const override { return 0; }

 private:
  static mesh_options alone() {
    mesh_options made;
    made.cluster = cluster_name;
    made.id = 1;
    return made;
  }

  mesh nodes_;
  std::map<node_id, address> members_;
};

struct chat_room : testing::Test, client_events {
  chat_room() {
    here.open(messages);
    server_options serving;
    serving.channel = messages.hello();
    door.emplace(env, address("127.0.0.1", 0), serving).on(client_purpose, here.service());
    client_options options;
    options.nodes = {door->local_address()};
    options.id = 0;  // its arrival does not change the status
    me.emplace(env, options, *this);
    running.spawn(here.run());
    running.spawn(door->run());
    running.spawn(me->run());
  }
  ~chat_room() override {
    running.cancel();
    test::run(io, running.join());
    test::run(io, door->close());
    test::run(io, messages.close());
  }

  void on_outcome(std::uint64_t /*which*/, const outcome& of) override { result = of.is; }
  void cluster(const node_status& seen) override { trouble = seen.trouble; }
  /// A first message opens the session. After that the client no longer asks for the status.
  void SetUp() override {
    (void)me->say("first");
    ASSERT_TRUE(is_ordered());
  }
  bool is_ordered() {
    (void)test::run_until(io, [this] { return result.has_value(); });
    return std::exchange(result, std::nullopt) == outcome::fate::ordered;
  }
  bool client_knows_trouble() {
    return test::run_until(io, [this] { return trouble == messages.why_not; });
  }

  const e2e::temp_dir dir;
  asio::io_context io;
  real::env env{io.get_executor()};
  transcript written{dir / "messages.jsonl"};
  silent_order messages{env};
  room here{env, written};
  std::optional<server> door;
  std::optional<client> me;
  task_group running{io.get_executor()};
  std::string trouble;
  std::optional<outcome::fate> result;
};

TEST_F(chat_room, a_waiting_message_is_sent_when_the_node_becomes_ready) {
  messages.why_not = "this node waits for its leader to fill it";
  here.status_changed();
  ASSERT_TRUE(client_knows_trouble());
  (void)me->say("Hello");
  messages.why_not.clear();
  EXPECT_TRUE(is_ordered());
}

TEST_F(chat_room, a_client_learns_that_its_node_is_no_longer_ready) {
  messages.why_not = "the disk of this node does not finish a write";
  EXPECT_TRUE(client_knows_trouble());
}

}  // namespace
}  // namespace lockstep::chat
