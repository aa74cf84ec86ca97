// Writes of one client that overlap, and so travel together.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {
namespace {

struct prkdb_batches : simulated_test, ::testing::WithParamInterface<bool> {
  void SetUp() override {
    GetParam() ? as_cluster() : as_leader_and_followers();
    start_all();
    leader = &simulated_test::leader();
    user = leader == &b ? &c : &b;
    remote = connect(user->live().in, leader->config.self_node.address);
    const write_batch first = put(0);
    (void)user->finish(remote->write(first));
  }

  static write_batch put(std::uint64_t id, if_version condition = if_version()) {
    return {collection<order>::putting({id, "ann", id}, condition)};
  }
  static awaitable<void> write(endpoint& to, write_batch batch, write_token& token) {
    token = co_await to.write(batch);
  }
  /// @return the fault of each write, which all begin in one turn.
  std::vector<std::optional<fault>> write_together(const std::vector<write_batch>& all) {
    tokens.assign(all.size(), {});
    std::vector<site::ending> endings;
    const auto begin_all = [&]() -> awaitable<void> {
      for (std::size_t i = 0; i < all.size(); ++i) endings.push_back(user->begin(write(*remote, all[i], tokens[i])));
      co_return;
    };
    user->finish(begin_all());
    std::vector<std::optional<fault>> faults;
    for (const site::ending& each : endings) {
      EXPECT_TRUE(world.run_until([&] { return each->has_value(); }, 1min));
      faults.push_back(each->value() ? failure_of([&] { std::rethrow_exception(**each); }).first : std::nullopt);
    }
    return faults;
  }

  site* leader = nullptr;
  site* user = nullptr;
  std::shared_ptr<endpoint> remote;
  std::vector<write_token> tokens;
};
INSTANTIATE_TEST_SUITE_P(of, prkdb_batches, ::testing::Bool(),
                         [](const auto& each) { return each.param ? "a_cluster" : "a_leader"; });

TEST_P(prkdb_batches, more_writes_than_a_connection_has_calls_get_their_own_tokens) {
  std::vector<write_batch> all;
  for (std::uint64_t id = 1; id <= 1500; ++id) all.push_back(put(id));
  EXPECT_THAT(write_together(all), ::testing::Each(std::nullopt));
  for (std::uint64_t id = 1; id <= all.size(); id += 97) {
    const index_t version = leader->finish(leader->orders().get_versioned(id)).version;
    EXPECT_EQ(version, tokens[id - 1].positions.at(0).index);
  }
}

TEST_P(prkdb_batches, a_refused_write_gets_its_own_error_and_only_one_of_two_rivals_wins) {
  const write_batch not_json{{"order", "9", "{"}};
  const std::vector faults =
      write_together({put(1), put(2), put(3, if_version{0}), put(3, if_version{0}), put(4), not_json, put(5)});
  EXPECT_THAT((std::array{faults[2], faults[3]}),
              ::testing::UnorderedElementsAre(std::nullopt, fault::version_mismatch));
  EXPECT_EQ(faults[5], fault::invalid);
  EXPECT_EQ(leader->all().size(), 6U);
}

TEST_P(prkdb_batches, writes_without_an_answer_have_an_unknown_outcome) {
  leader->machine->pause();
  EXPECT_THAT(write_together({put(1), put(2), put(3), put(4)}), ::testing::Each(fault::outcome_unknown));
}

}  // namespace
}  // namespace lockstep::prkdb
