// Rejections, exceptions in apply(), and whether a failed call was applied.
#include "each_engine.hpp"

namespace lockstep::raft::test::errors {
namespace {

struct take {
  std::int64_t amount = 0;
};
struct look_up {
  std::string key;
};
struct echo {
  std::uint32_t bytes = 0;
  std::string ballast{};
};
struct count {
  bool refuses = false;
};
struct too_little {
  std::int64_t missing = 0;
};

template <bool IsFixed>
struct store {
  using rejection = too_little;
  std::map<std::string, std::int64_t> all;
  std::int64_t calls = 0;

  void apply(const take& it, const context&) {
    if (it.amount < 0) throw rejected("a negative amount");
    throw rejected_for<too_little>({it.amount}, "no funds");
  }
  std::int64_t apply(const look_up& it, const context&) {
    if (IsFixed && !all.contains(it.key)) throw rejected("no such key");
    return all.at(it.key);
  }
  std::string apply(const echo& it, const context&) {
    ++calls;
    return std::string(it.bytes, 'x');
  }
  [[nodiscard]] std::int64_t read(const count& it) const { return it.refuses ? throw rejected("not now") : calls; }
};
using buggy = service<store<false>, take, look_up, echo, count>;
using fixed = service<store<true>, take, look_up, echo, count>;

class service_errors : public engine_fixture {
 protected:
  service_errors() { group.options().log = log_options(); }

  void expect_applied_once_without_answer(const call_error& error, const std::string& reason) {
    EXPECT_EQ(error.code(), errc::answer_lost);
    EXPECT_EQ(error.effect(), call_effect::applied);
    EXPECT_THAT(error.what(), AllOf(HasSubstr("was applied"), HasSubstr(reason), Not(HasSubstr("unknown"))));
    auto client = client_of<buggy>();
    EXPECT_EQ(get(client.read(count())), 2);
  }
};

INSTANTIATE_TEST_SUITE_P(under, service_errors, all_engines(), engine_name);

TEST_P(service_errors, a_rejection_reaches_the_client_with_its_type_and_text) {
  start<buggy>();
  auto client = client_of<buggy>();
  const auto typed = failure_of<rejected_for<too_little>>(client.apply(take{7}));
  EXPECT_EQ(typed.reason.missing, 7);
  EXPECT_STREQ(typed.what(), "no funds");
  EXPECT_STREQ(failure_of<rejected>(client.apply(take{-1})).what(), "a negative amount");
  EXPECT_STREQ(failure_of<rejected>(client.read(count{true})).what(), "not now");
  expect_no_divergence();
}

TEST_P(service_errors, another_exception_names_its_record_and_a_fixed_program_goes_on) {
  start<buggy>();
  auto client = client_of<buggy>();
  const auto pending = begin(client.apply(look_up{"missing"}));
  wait_until([&] { return !stops.empty(); });
  EXPECT_THAT(stops.begin()->second, testing::StartsWith(cannot_apply(5) + ": request 1 (look_up) threw: map::at"));
  run.in().run_for(5s);
  start<fixed>();
  EXPECT_STREQ(failure_of<rejected>(pending).what(), "no such key");
  stops.clear();
  expect_no_divergence();
}

TEST_P(service_errors, an_operator_can_reject_the_record_that_stops_the_group) {
  start<buggy>();
  auto client = client_of<buggy>();
  const auto pending = begin(client.apply(look_up{"missing"}));
  wait_until([&] { return !stops.empty(); });
  run.in().run_for(5s);
  group.member_options().rejected_records = {record(5)};
  start<buggy>();
  EXPECT_THAT(failure_of<rejected>(pending).what(), HasSubstr("an operator has rejected"));
  stops.clear();
  expect_no_divergence();
}

TEST_P(service_errors, an_answer_too_large_for_a_frame_says_that_the_command_was_applied) {
  start<buggy>();
  auto client = client_of<buggy>();
  (void)get(client.apply(echo{1}));
  expect_applied_once_without_answer(failure_of(client.apply(echo{17 << 20})), "size limit of a frame");
}

TEST_P(service_errors, an_answer_too_long_to_keep_says_that_the_command_was_applied) {
  start<buggy>();
  client_options small_frames;  // the first answer breaks the connection, and the client retries
  small_frames.connection.channel.max_frame_bytes = 4500;
  auto client = client_of<buggy>(small_frames);
  (void)get(client.apply(echo{1}));
  expect_applied_once_without_answer(failure_of(client.apply(echo{5000})), "max_response_bytes");
}

TEST_P(service_errors, a_command_too_large_for_a_record_is_refused_with_both_sizes) {
  group.options().log.max_payload_bytes = 10'008;
  start<buggy>();
  auto client = client_of<buggy>();
  EXPECT_THAT(refusal_of(client.apply(echo{1, std::string(20'000, 'x')})),
              AllOf(ContainsRegex("20034 bytes, of (10000|9984) allowed"), testing::EndsWith("; nothing was changed")));
}

TEST_P(service_errors, each_failure_states_its_effect_once) {
  start<buggy>();
  auto client = client_of<buggy>();
  (void)get(client.apply(echo{1}));
  const node_id leader = get(client.untyped().group(5s)).leader;
  for (const node_id id : {1U, 2U, 3U}) {
    if (id != leader) group.member(id).pause();
  }
  const call_error doubtful = failure_of(client.apply(echo{1}, 5s));
  EXPECT_EQ(doubtful.effect(), call_effect::unknown);
  EXPECT_THAT(doubtful.what(), testing::EndsWith("; outcome unknown"));
  run.in().run_for(1s);
  EXPECT_THAT(refusal_of(client.apply(echo{1}, 5s)), testing::EndsWith("; nothing was changed"));

  group_answer lost;
  lost.error = errc::session_lost;
  lost.outcome_unknown = true;
  EXPECT_STREQ(lost.as_exception().what(), "the session has ended; outcome unknown");
}

TEST_P(service_errors, a_full_disk_whose_log_a_snapshot_covers_stays_idle) {
  start<buggy>();
  auto client = client_of<buggy>();
  (void)get(client.apply(echo{1, std::string(1 << 20, 'x')}));
  ASSERT_TRUE(get(client.untyped().snapshot(5s)).ok());
  sim::disk& full = group.member(get(client.untyped().group(5s)).leader).storage;
  full.set_capacity(0);
  const std::uint64_t too_many = full.operations() + 10'000;
  EXPECT_FALSE(run.in().run_until([&] { return full.operations() > too_many; }, 10s));
}

TEST_P(service_errors, a_stale_read_needs_no_quorum) {
  start<buggy>();
  auto writer = client_of<buggy>();
  (void)get(writer.apply(echo{1}));
  EXPECT_GE(get(writer.untyped().snapshot(5s)).at.index, record(5));
  run.in().run_for(1s);
  group.member(1).crash();
  group.member(2).crash();
  run.in().run_for(5s);
  auto reader = client_of<buggy>();
  EXPECT_EQ(failure_of(reader.read(count(), 3s)).code(), errc::not_leader);
  EXPECT_EQ(get(reader.read_stale(count(), 3s)).answer, 1);
}

}  // namespace
}  // namespace lockstep::raft::test::errors
