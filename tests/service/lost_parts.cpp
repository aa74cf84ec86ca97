// A member whose directory has lost a part is repaired, or refuses to start. It never takes itself for a new one.
#include "each_engine.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

namespace lockstep::raft::test::lost_parts {
namespace {

struct add {};
struct total {};
struct counter {
  int count = 0;
  void apply(const add&, const context&) { ++count; }
  [[nodiscard]] int read(const total&) const { return count; }
};
using counting = service<counter, add, total>;

class service_parts : public engine_fixture {
 protected:
  void write_three() {
    start<counting>();
    auto client = client_of<counting>();
    for (int i = 0; i < 3; ++i) get(client.apply(add()));
    run.in().run_for(1s);
  }
  void crash_all() {
    for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  }
  void restart(std::initializer_list<node_id> ids) {
    for (const node_id id : ids) group.member(id).start();
    run.in().run_for(3s);
  }
  /// The path that ends with `name`, which must exist.
  std::string path_of(node_id id, const std::string& name) {
    for (const std::string& each : group.member(id).storage.files()) {
      const std::size_t at = (each + "/").find("/" + name + "/");
      if (at != std::string::npos) return each.substr(0, at + 1 + name.size());
    }
    throw std::runtime_error("no " + name);
  }
  void lose(node_id id, const std::string& name) { group.member(id).storage.lose(path_of(id, name)); }
  bool takes_writes() {
    auto client = client_of<counting>();
    const auto call = begin(client.apply(add(), 20s));
    wait_until([&] { return call->ended; });
    return !call->failure;
  }
};

INSTANTIATE_TEST_SUITE_P(under, service_parts, all_engines(), engine_name);

TEST_P(service_parts, a_follower_without_its_log_is_repaired) {
  write_three();
  group.member(2).crash();
  lose(2, "log");
  restart({2});
  run.in().run_for(10s);
  EXPECT_EQ(show<counting>(2, total()), 3);
}

TEST_P(service_parts, a_majority_without_its_logs_founds_nothing) {
  write_three();
  crash_all();
  for (const node_id id : {1U, 2U}) lose(id, "log");
  restart({1, 2});
  EXPECT_FALSE(takes_writes());
}

TEST_P(service_parts, a_group_without_any_log_founds_nothing) {
  write_three();
  crash_all();
  for (const node_id id : {1U, 2U, 3U}) lose(id, "log");
  restart({1, 2, 3});
  EXPECT_FALSE(takes_writes());
}

TEST_P(service_parts, a_directory_of_an_earlier_release_gains_its_list) {
  if (is_raft()) GTEST_SKIP() << "the term in its hard state shows that it has had a log";
  write_three();
  crash_all();
  for (const node_id id : {1U, 2U, 3U}) lose(id, "parts");
  restart({1, 2, 3});
  EXPECT_TRUE(takes_writes());
  const std::vector<std::byte> list = *group.member(1).storage.bytes(path_of(1, "parts"));
  EXPECT_THAT(std::string(as_text(list)), ContainsRegex(GetParam() == "shipping" ? "^log\nrole\n\n" : "^order\n\n"));
}

TEST_P(service_parts, a_member_that_waits_does_not_count_after_the_loss_of_the_file_that_says_so) {
  if (GetParam() == "sequencer") GTEST_SKIP() << "its hard state says so, and it does not start without that";
  write_three();
  if (is_raft()) {
    const std::string directory = file_paths::parent(path_of(2, "hard_state"));
    group.member(2).crash();
    group.member(2).storage.lose(directory);
    group.member(2).start();
    wait_until([&] { return group.member(2).storage.exists(directory + "/parts"); });
  }
  crash_all();
  lose(2, is_raft() ? "unfilled" : "role");
  restart({2, 3});
  auto client = client_of<counting>();
  if (!is_raft()) (void)get(client.untyped().transfer(3, 20s));
  EXPECT_FALSE(takes_writes());
  restart({1});
  if (!is_raft()) (void)get(client.untyped().transfer(1, 20s));
  EXPECT_TRUE(takes_writes());
}

TEST(checked_file, each_seal_finds_each_flipped_bit_and_each_cut) {
  using namespace lockstep::detail;
  for (const file_seal& seal : {checksum_at_end, checksum_in_front, checksum_as_last_line}) {
    const auto is_intact = [&seal](const std::string& file) { return seal.around(seal.content_of(file)) == file; };
    EXPECT_TRUE(is_intact(seal.around("")));
    const std::string whole = seal.around("log\nrole\n");
    EXPECT_EQ(seal.content_of(whole), "log\nrole\n");
    for (std::size_t size = 0; size < whole.size(); ++size) EXPECT_FALSE(is_intact(whole.substr(0, size))) << size;
    for (std::size_t bit = 0; bit < 8 * whole.size(); ++bit) {
      std::string flipped = whole;
      flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ (1 << bit % 8));
      EXPECT_FALSE(is_intact(flipped)) << bit;
    }
  }
}

}  // namespace
}  // namespace lockstep::raft::test::lost_parts
