// The fixture of hostile_source.cpp: a follower whose source is scripted by the test.
#pragma once

#include "world.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <vector>

namespace lockstep::test {

using namespace std::chrono_literals;

class catchup_hostile_source : public testing::Test {
 protected:
  using message = catchup::message;

  world in;
  faulty_disk disk;
  faulty_disk honest_disk;
  node honest{in, honest_disk};  // a log to take records from
  std::unique_ptr<replica> follower;

  // A follower with 5 records, the first of the honest log's.
  void make_follower(follower_options options = {}) {
    if (follower) {
      (void)error_of([&] { follower->at.close(); });
      follower.reset();
    }
    disk = faulty_disk();
    follower = std::make_unique<replica>(in, disk, options);
    if (honest.log->last().index == 0) honest.append(20, 1, "common");
    follower->at.append(5, 1, "common");
    ASSERT_EQ(follower->log().last(), honest.at(5));
  }

  struct session {
    session(world& of, replica& follower, pipe_env& peer_env)
        : in(of),
          pipes(connected_pipes(of)),
          at_follower(follower.at.env, std::move(pipes.second), channel_of(2)),
          peer(of, peer_env, std::move(pipes.first), 1),
          following(start(of.io, follow(follower.follower, at_follower))) {
      peer.finish_handshake();
      subscription = peer.receive<catchup::subscribe_message>(message::subscribe);
    }
    ~session() {
      peer.channel.abort();
      if (!in.run_until([&] { return following.done(); })) ADD_FAILURE() << "the session does not end";
    }
    error_code end() {
      if (!in.run_until([&] { return following.done(); }, 1min)) return make_error_code(errc::timed_out);
      return following.error();
    }

    world& in;
    std::pair<pipe_stream, pipe_stream> pipes;
    test_channel at_follower;
    scripted_peer peer;
    started<void> following;
    catchup::subscribe_message subscription;
  };
  std::unique_ptr<session> meet() { return std::make_unique<session>(in, *follower, honest.env); }

  // Stages of the protocol, and how a source brings a follower there.
  enum class stage { subscribed, accepted, following, pulling, receiving_snapshot };
  static constexpr std::array all_stages = {stage::subscribed, stage::accepted, stage::following, stage::pulling,
                                            stage::receiving_snapshot};

  std::unique_ptr<session> bring_to(stage where) {
    auto met = meet();
    scripted_peer& peer = met->peer;
    if (where == stage::subscribed) return met;
    if (where == stage::receiving_snapshot) {
      peer.send(message::snapshot, snapshot_of(100, 10));
      return met;
    }
    peer.send(message::accepted, catchup::position_message{follower->log().last()});
    if (where == stage::accepted) return met;
    peer.send(message::heartbeat, beat(honest.log->last()));
    if (where == stage::pulling) (void)peer.receive(message::fetch);
    return met;
  }
  void make_follower_for(stage where) { make_follower(where == stage::pulling ? pulling(1h) : follower_options()); }

  static catchup::heartbeat_message beat(const position& last) {
    catchup::heartbeat_message result;
    result.last = last;
    result.clock_ns = 1'000'000'000;
    return result;
  }
  static catchup::snapshot_message snapshot_of(index_t upto, std::uint64_t size) {
    catchup::snapshot_message result;
    result.upto = {3, upto, 4711};
    result.size = size;
    result.source_epoch = 3;
    return result;
  }

  std::vector<std::byte> records(index_t first, index_t last) {
    test_log::read_place place;
    place.next = first;
    std::vector<std::byte> bytes;
    while (place.next <= last) {
      const record_batch batch = honest.log->read(place, 1);
      bytes.insert(bytes.end(), batch.bytes().begin(), batch.bytes().end());
    }
    return bytes;
  }

  void expect_unchanged() {
    EXPECT_EQ(follower->log().last(), honest.at(5));
    EXPECT_EQ(follower->at.records().size(), 5u);
    EXPECT_TRUE(follower->events.snapshots.empty());
  }
};

}  // namespace lockstep::test
