// A member builds large answers no faster than its client takes them.
#include "each_engine.hpp"

namespace lockstep::raft::test::slow_readers {
namespace {

int answers_built = 0;

struct touch {};
struct fetch {
  std::uint32_t bytes = 0;
};
struct take {
  std::uint32_t bytes = 0;
};
struct source {
  int touched = 0;
  void apply(const touch&, const context&) { ++touched; }
  std::string apply(const take& it, const context&) const { return read(fetch{it.bytes}); }
  std::string read(const fetch& it) const {
    ++answers_built;
    return std::string(it.bytes, 'x');
  }
};
using source_service = service<source, touch, fetch, take>;

// The reads go directly through rpc, because a raft::client would hold them back.
class service_slow_reader : public engine_fixture {
 protected:
  service_slow_reader() {
    start<source_service>();
    peer = get(rpc.connection(time_point::max()));
    get(read_alone(1));  // so that the server expects small answers
    for (node_id id = 1; id <= 3; ++id) run.in().net().limit_bandwidth(group.member(id), visitor().on(), 2'500'000);
    answers_built = 0;
  }

  static byte_buffer query(std::uint32_t bytes) {
    byte_buffer made;
    field_writer(made).number(std::uint8_t{1});
    write_value(made, fetch{bytes});
    return made;
  }
  awaitable<void> read_alone(std::uint32_t bytes) {
    const byte_buffer asked = query(bytes);
    byte_buffer result;
    (void)co_await peer->call(read_method, asked.view(), result, 0s);
    if (result.size() > large) ++answered;
  }
  awaitable<void> read_in_batch() {
    byte_buffer asked;
    field_writer(asked).number(std::uint32_t{read_method}).text(as_text(query(large).view()));
    byte_buffer result;
    (void)co_await call_batch(peer, asked.view(), result, 0s);
    if (result.size() > large) ++answered;
  }
  awaitable<void> take_by(source_service::client<sim::env>& by) {
    const take wanted{large};
    (void)co_await by.apply(wanted);
    ++answered;
  }

  static constexpr std::uint32_t large = 1 << 20;
  const node_id reader = GetParam() == "sequencer" ? 3 : 1;  // outside Raft, the leader
  basic_rpc_client<sim::env> rpc{visitor(), rpc_client_options(at(reader).members, client_purpose, "bank")};
  std::shared_ptr<basic_rpc_peer<sim::env>> peer;
  int answered = 0;
};

INSTANTIATE_TEST_SUITE_P(under, service_slow_reader, all_engines(), engine_name);

TEST_P(service_slow_reader, single_reads_wait_after_their_barrier) {
  for (int i = 0; i < 40; ++i) (void)begin(read_alone(large));
  wait_until([this] { return answered == 4; });
  EXPECT_LT(answers_built, is_raft() ? 20 : 26);
}

TEST_P(service_slow_reader, batches_wait_after_their_barrier) {
  for (int i = 0; i < 40; ++i) (void)begin(read_in_batch());
  wait_until([this] { return answered == 4; });
  EXPECT_LT(answers_built, 10);
}

TEST_P(service_slow_reader, commands_with_long_results_wait_at_their_client) {
  auto by = client_of<source_service>();
  for (int i = 0; i < 48; ++i) (void)begin(take_by(by));
  int most_unread = 0;
  wait_until([&] {
    most_unread = std::max(most_unread, answers_built / 3 - answered);  // each member builds it
    return answered == 48;
  });
  EXPECT_LE(most_unread, 20);
}

TEST(service_overload, a_refusal_by_rpc_is_no_missing_leader) {
  EXPECT_EQ(detail::answer_of(propose_method, rpc_status(errc::overloaded), {}).error, errc::overloaded);
}

}  // namespace
}  // namespace lockstep::raft::test::slow_readers
