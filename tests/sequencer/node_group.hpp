// Complete sequencer nodes, with logs and connections, in a simulated world. The test chooses the leader.
#pragma once

#include "lockstep/sequencer/node.hpp"

#include "wires.hpp"

#include "lockstep/sim.hpp"

#include <gtest/gtest.h>

#include LOCKSTEP_ASIO(asio/co_spawn.hpp)
#include LOCKSTEP_ASIO(asio/detached.hpp)

#include <algorithm>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sequencer::test {

using namespace std::chrono_literals;

/// Records the deliveries and the events.
struct listener : program {
  std::vector<std::string> texts;
  position last;
  std::vector<std::string> events;
  std::vector<answer> answers;
  wires* over = nullptr;
  mesh_link link;
  std::function<void(const delivered&)> also;
  std::function<void(index_t first, index_t upto)> saves;
  std::function<bool(const message&)> has_no_room;  // its connection
  std::function<bool(const message&)> loses;        // on the way
  std::function<void(message&)> damages;            // before it leaves

  void deliver(const delivered& next) override {
    EXPECT_EQ(next.at.index, last.index + 1);
    last = next.at;
    texts.emplace_back(as_text(next.message.payload));
    if (next.held_back) events.push_back("from buffer " + std::to_string(next.at.index));
    if (also) also(next);
  }
  void taken_back(index_t keep) override {
    texts.resize(keep);
    last.index = keep;
    events.push_back("taken back to " + std::to_string(keep));
  }
  void truncating(index_t first, index_t upto) override {
    if (saves) saves(first, upto);
  }
  bool post(const message& of) override {
    if (has_no_room && has_no_room(of)) return false;
    if (loses && loses(of)) return true;
    message sent = of;
    if (damages) damages(sent);
    return over && over->post(sent);
  }
  [[nodiscard]] mesh_link link_to(node_id /*other*/) const override { return link; }
  void answered(const answer& of) override { answers.push_back(of); }
  void led_by(node_id leader, epoch_t epoch) override {
    events.push_back("led by " + std::to_string(leader) + " in " + std::to_string(epoch));
  }
  void refused_leader(node_id leader, epoch_t epoch, const error_code& why) override {
    EXPECT_EQ(why, errc::stale_epoch);
    events.push_back("refuses " + std::to_string(leader) + " in " + std::to_string(epoch));
  }
  void lost_records(const std::string& why) override { events.push_back("lost " + why); }
  void held_back(index_t first, index_t upto, index_t expected) override {
    events.push_back("buffered " + std::to_string(first) + " to " + std::to_string(upto) + ", expected " +
                     std::to_string(expected));
  }
  void asked_for(index_t first, node_id from) override {
    events.push_back("asked " + std::to_string(from) + " from " + std::to_string(first));
  }
  void catching_up(node_id from) override { events.push_back("catches up from " + std::to_string(from)); }
  void caught_up(const std::string& trouble) override { events.push_back("caught up" + trouble); }

  [[nodiscard]] bool saw(std::string_view event) const {
    return std::any_of(events.begin(), events.end(), [&](const auto& each) { return each.starts_with(event); });
  }
};

struct group {
  struct member {
    std::shared_ptr<listener> heard = std::make_shared<listener>();
    node_type* node = nullptr;  // while it is up
    sim::env* env = nullptr;
    bool remembers = false;  // keeps its deliveries across a restart
    std::string failure;
  };
  std::map<node_id, member> members;
  node_options like;
  sim::world world;  // last, because its destructor uses the other members

  explicit group(std::uint64_t seed, std::size_t size = 3, node_options options = node_options())
      : like(std::move(options)), world(seed) {
    like.cluster = "test";
    like.directory = "/data";
    for (node_id id = 1; id <= size; ++id) like.members[id] = host_of(id) + ":7000";
    for (node_id id = 1; id <= size; ++id) {
      (void)members[id];
      world.add_node(host_of(id)).start([this, id](sim::env& on) { return live(on, id); });
    }
    EXPECT_TRUE(world.run_until([&] { return all_up(); }, 10s));
  }

  [[nodiscard]] sim::node& machine(node_id id) { return *world.nodes()[id - 1]; }
  [[nodiscard]] bool all_up() const {
    return std::all_of(members.begin(), members.end(), [](const auto& each) { return each.second.node; });
  }
  node_type& operator[](node_id id) { return *members.at(id).node; }
  [[nodiscard]] const std::vector<std::string>& texts(node_id id) { return members.at(id).heard->texts; }

  awaitable<void> live(sim::env& on, node_id id) {
    member& is = members.at(id);
    node_options options = like;
    options.core.id = id;
    if (is.remembers) {
      options.has = is.heard->last;
      is.heard->events.clear();
    } else {
      is.heard = std::make_shared<listener>();
    }
    const std::shared_ptr<listener> heard = is.heard;
    wires over(on, id, options.members, channel_options());
    const auto node = co_await node_type::open(on, options, *heard);
    struct shown {
      member& of;
      ~shown() { of.node = nullptr, of.heard->over = nullptr; }
    } const seen{is};
    is.node = node.get();
    is.env = &on;
    heard->over = &over;
    task_group connections(on.get_executor());
    connections.spawn(over.run(on, *node));
    try {
      co_await node->run();
    } catch (const system_error& error) {
      is.failure = error.what();
    }
    connections.cancel();
    co_await connections.join();
    try {
      co_await node->close();
    } catch (const system_error& error) {
      is.failure += error.what();
    }
  }

  /// Runs something on a node, to its end.
  void run_on(node_id id, std::function<awaitable<void>(node_type&)> what) {
    const auto done = std::make_shared<bool>(false);
    const auto noted = [](node_type& node, auto run, std::shared_ptr<bool> ended) -> awaitable<void> {
      co_await run(node);
      *ended = true;
    };
    asio::co_spawn(members.at(id).env->get_executor(), noted((*this)[id], std::move(what), done), asio::detached);
    EXPECT_TRUE(world.run_until([&] { return *done; }, 60s));
  }
  /// Isolates this node in both directions, until join_again().
  void cut_off(node_id id) {
    with_others(id, [&](auto& from, auto& to) { world.net().block(from, to); });
  }
  void join_again(node_id id) {
    with_others(id, [&](auto& from, auto& to) { world.net().unblock(from, to); });
  }
  /// Visits both directions between this node's machine and each of the others.
  template <class Act>
  void with_others(node_id id, Act act) {
    for (const auto& [other, is] : members) {
      if (other == id) continue;
      act(machine(id), machine(other));
      act(machine(other), machine(id));
    }
  }
  /// Makes this node the leader of all running nodes.
  void lead(node_id id, epoch_t epoch) {
    EXPECT_FALSE((*this)[id].lead(epoch));
    const auto knows = [&](const auto& each) {
      const node_type* const node = each.second.node;
      return !node || (node->settled() && node->core().leader() == id);
    };
    EXPECT_TRUE(world.run_until([&] { return std::all_of(members.begin(), members.end(), knows); }, 10s));
  }
  /// Submits, again and again, until the message is ordered. @return its number; 0: it is not within 10 s.
  index_t say(node_id at, sender_id sender, std::uint64_t n, const std::string& text) {
    index_t number = 0;
    run_on(at, [&](node_type& node) -> awaitable<void> {
      sim::env::timer timer(*members.at(at).env);
      submission of;
      of.sender = sender;
      of.n = n;
      of.payload = as_bytes(text);
      for (int tries = 100; tries != 0 && number == 0; --tries) {
        of.since_ns = node.log_time_ns();  // it may not have delivered anything at first
        const outcome done = co_await node.submit(of, 100ms);
        if (done.ordered()) number = done.index;
        timer.expires_after(number == 0 ? 10ms : 0ms);
        (void)co_await timer.wait();
      }
    });
    return number;
  }
  [[nodiscard]] bool all_have(std::size_t count) {
    return world.run_until(
        [&] {
          return std::all_of(members.begin(), members.end(),
                             [&](const auto& each) { return each.second.heard->texts.size() >= count; });
        },
        60s);
  }
};

}  // namespace lockstep::sequencer::test
