#include "lockstep/rpc/serve.hpp"

#include "sim_trio.hpp"

namespace lockstep::serve_tests {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

// A member that echoes frames.
struct echo {
  std::string name;
  duration idle_timeout{0};
  std::string& steps;
  wait_list closed;

  [[nodiscard]] channel_options hello() const {
    channel_options made;
    made.idle_timeout = idle_timeout;
    return made;
  }
  [[nodiscard]] const std::string& purpose() const { return name; }
  static awaitable<void> serve(basic_channel<sim::env>& peer) {
    for (;;) {
      const frame_view frame = co_await peer.receive();
      co_await peer.send(1, 0, frame.payload);
    }
  }
  awaitable<void> run() { (void)co_await closed.wait(); }
  awaitable<error_code> hand_over(duration /*limit*/) {
    steps += name + " hands over; ";
    co_return error_code();
  }
  awaitable<void> close() {
    steps += name + " closes; ";
    co_return closed.notify_all();
  }
};

struct parts {
  std::string steps;
  std::string second_name = "patient";
  task_group* serving = nullptr;
};

struct several_parts : test::sim_trio<parts> {
  awaitable<void> serve_both(sim::env& env) {
    echo first{"hasty", 2s, steps, wait_list(env.get_executor())};
    echo second{second_name, 0s, steps, wait_list(env.get_executor())};
    task_group tasks(env.get_executor());
    serving = &tasks;
    tasks.spawn(serve(env, members.at(1), first, second));
    co_await tasks.join();
  }
  void start() {
    machine(1).start([this](sim::env& env) { return serve_both(env); });
    world.run_for(1s);
  }
  // Is silent for 5 s, and then waits for a slow echo in short steps.
  std::string talk_to(const std::string& purpose) {
    world.net().limit_bandwidth(machine(1), machine(user), 10'000);
    return as_user([&](sim::env& env) -> awaitable<void> {
      channel_options options;
      options.purpose = purpose;
      auto stream = co_await env.connect(members.at(1), 1s);
      basic_channel<sim::env> peer(env, std::move(stream), options);
      (void)co_await peer.handshake();
      const time_point began = env.now();
      std::optional<frame_view> frame = co_await peer.receive_for(5s);
      EXPECT_FALSE(frame);
      EXPECT_EQ((env.now() - began) / 100ms, 50);
      const std::string text(20'000, 'x');
      co_await peer.send(1, 0, as_bytes(text));
      int attempts = 0;
      for (; !frame; ++attempts) frame = co_await peer.receive_for(100ms);
      EXPECT_EQ(as_text(frame->payload), text);
      EXPECT_NEAR(attempts, 20, 2);
    });
  }
};

TEST_F(several_parts, each_keeps_its_own_timeouts) {
  start();
  EXPECT_EQ(talk_to("patient"), "");
  EXPECT_THAT(talk_to("hasty"), HasSubstr("End of file"));
}

TEST_F(several_parts, stop_from_the_last_to_the_first) {
  start();
  serving->cancel();
  EXPECT_TRUE(comes_true([this] { return !machine(1).running(); }));
  EXPECT_EQ(steps, "patient hands over; patient closes; hasty hands over; hasty closes; ");
}

TEST_F(several_parts, must_differ_in_their_purposes) {
  second_name = "hasty";
  start();
  EXPECT_THAT(machine(1).failure_text(), HasSubstr("two parts serve 'hasty'"));
  EXPECT_EQ(steps, "");
}

}  // namespace
}  // namespace lockstep::serve_tests
