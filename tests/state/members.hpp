// A fixture: three members in a world that the test drives.
#pragma once

#include "scenarios/state_group.hpp"

#include <gmock/gmock.h>

namespace lockstep::scenarios::state_group {

template <class Way>
struct replicated : testing::Test, group<Way> {
  using process = typename group<Way>::process;
  sim::world world{1};
  const std::string snapshot = std::string(Way::files) + "/snapshot";

  replicated() {
    Way::log_of(this->options).segment_bytes = 8192;
    Way::log_of(this->options).reserve_bytes = 4096;
    Way::log_of(this->options).prewrite_bytes = 0;
    for (node_id id = 1; id <= 3; ++id) this->seats[id - 1].machine = &world.add_node("n" + std::to_string(id));
  }
  void compact_often() {
    this->options.snapshots.snapshot_after_bytes = 4096;
    this->options.snapshots.keep_log_bytes = 4096;
  }

  sim::node& machine(node_id id) { return *this->seats[id - 1].machine; }
  const std::string& events(node_id id) { return this->seats[id - 1].events; }
  basic_append_log<sim::env>& log(node_id id) { return this->at(id)->member->node().log(); }
  bool comes_true(const std::function<bool()>& condition) {
    for (int i = 0; i < 3000 && !condition(); ++i) world.run_for(20ms);
    return condition();
  }
  bool comes_to_agree() {
    return comes_true([this] { return this->agrees(); });
  }
  void start(node_id id) {
    machine(id).start([this, id](sim::env& env) { return group<Way>::take_part(env, *this, id); });
  }
  void start_all() {
    for (node_id id = 1; id <= 3; ++id) start(id);
    ASSERT_TRUE(comes_to_agree()) << events(1);
  }

  template <class T>
  static awaitable<void> keep(awaitable<T> work, std::optional<T>& result) {
    T got = co_await std::move(work);
    result.emplace(std::move(got));
  }
  template <class T>
  T finish(node_id id, awaitable<T> work) {
    std::optional<T> result;
    this->at(id)->jobs.spawn(keep(std::move(work), result));
    sim::simulation::require(world.run_until([&] { return result.has_value(); }, 1min), machine(id).failure_text());
    return std::move(*result);
  }
  raft::group_answer write_at(node_id id, int count = 1) {
    while (--count != 0) EXPECT_TRUE(write_at(id).ok());
    return finish(id, group<Way>::write(*this->at(id), *this, 5s));
  }
  /// Only node 1 compacts its log.
  void start_compacted() {
    start(2);
    start(3);
    world.run_for(10ms);
    compact_often();
    start(1);
    ASSERT_TRUE(comes_to_agree());
    write_at(1, 300);
    world.run_for(2s);
  }
  /// That snapshot takes 20 s.
  void write_until_slow_snapshot(node_id id) {
    const auto has_begun = std::make_shared<bool>();
    this->at(id)->machine.during_snapshot = [has_begun, &env = this->at(id)->env] {
      return sleep_for(env, std::exchange(*has_begun, true) ? 0s : 20s);
    };
    while (!*has_begun) ASSERT_TRUE(write_at(id).ok());
  }
  void expect_all_kept() {
    ASSERT_TRUE(comes_to_agree());
    EXPECT_EQ(this->broken_promise(), "");
  }
};

struct shipping_member : replicated<by_shipping> {
  static awaitable<std::string> or_refusal(awaitable<std::string> promotion) {
    try {
      co_return co_await std::move(promotion);
    } catch (const shipping::error& why) {
      co_return why.what();
    }
  }
  void restart(node_id id) {
    machine(id).crash();
    start(id);
    ASSERT_TRUE(comes_true([&] { return at(id) != nullptr; })) << machine(id).failure_text();
  }
  std::string promote(node_id id, bool forces = false) {
    return finish(id, or_refusal(at(id)->member->promote(forces)));
  }
  bool comes_to_say(node_id id, const std::string& text) {
    return comes_true([&] { return at(id) && at(id)->member->not_ready().find(text) != std::string::npos; });
  }
};

}  // namespace lockstep::scenarios::state_group
