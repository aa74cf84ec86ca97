// A program stores its own state by specialising node_storage::state_layout, or its earlier name
// raft::stored_hard_state.
#include "lockstep/raft/hard_state_file.hpp"
#include "support/faulty_env.hpp"
#include "support/run.hpp"

#include <gtest/gtest.h>

namespace lockstep::state_layout_test {

template <std::uint64_t Magic>
struct counters {
  std::array<std::uint64_t, 3> values{};
};

template <std::uint64_t Magic>
struct counters_layout {
  static constexpr std::uint64_t magic = Magic;
  using words = std::array<std::uint64_t, 3>;

  static words encode(const counters<Magic>& of) { return of.values; }
  static counters<Magic> decode(const words& from) { return {from}; }
  static bool may_follow(const counters<Magic>& next, const counters<Magic>& now) { return next.values >= now.values; }
};

}  // namespace lockstep::state_layout_test

namespace lockstep {

template <>
struct node_storage::state_layout<state_layout_test::counters<1>> : state_layout_test::counters_layout<1> {};
template <>
struct raft::stored_hard_state<state_layout_test::counters<2>> : state_layout_test::counters_layout<2> {};

}  // namespace lockstep

namespace lockstep::state_layout_test {

template <class File>
void expect_state_survives_reopening() {
  test::faulty_disk disk;
  asio::io_context io;
  test::faulty_env env(io.get_executor(), disk);
  const raft::node_identity identity{"orders", 3};
  const std::array<std::uint64_t, 3> written{4, 5, 6};
  test::run(io, test::run(io, File::open(env, "/node", identity))->write({written}));
  EXPECT_EQ(test::run(io, File::open(env, "/node", identity))->state().values, written);
}

TEST(raft_state_layout, a_program_can_store_its_own_state) {
  expect_state_survives_reopening<node_storage::basic_state_file<test::faulty_env, counters<1>>>();
}

TEST(raft_state_layout, a_specialisation_of_stored_hard_state_still_works) {
  expect_state_survives_reopening<raft::basic_hard_state_file<test::faulty_env, counters<2>>>();
}

}  // namespace lockstep::state_layout_test
