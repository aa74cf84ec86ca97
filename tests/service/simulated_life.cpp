// What sim::lifetime() and sim::add_service() tell a user about a faulty service.
#include "lockstep/sim/lifetime.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "../support/tally.hpp"
#include "lockstep/service.hpp"
#include "lockstep/sim/explore.hpp"

namespace lockstep::simulated_life_test {

using namespace std::chrono_literals;
using testing::AllOf;
using testing::ContainsRegex;
using testing::HasSubstr;
using testing::Not;

enum class bug : std::uint8_t {
  none,
  read_throws,
  read_throws_number,
  long_request,
  huge_request,
  huge_read,
  long_answer,
  mutating_read,
  own_answer,
  own_long_text,
  unrestorable,
  changed_by_restore,
  undecodable_request,
  undecodable_read,
  undecodable_answer
};

struct fee {
  int cents = 0;
};

}  // namespace lockstep::simulated_life_test

template <>
struct lockstep::value_as<lockstep::simulated_life_test::fee> {
  static int to(const simulated_life_test::fee& it) { return it.cents; }
  static simulated_life_test::fee from(int cents) {
    if (cents < 0) throw std::invalid_argument("a fee is below 0");
    return {cents == 99 ? 100 : cents};
  }
};

namespace lockstep::simulated_life_test {

struct book {
  bug with = bug::none;
  std::string guest;
  fee tip;
};
struct find {
  bug with = bug::none;
  fee tip;
};
struct found_guest {
  std::string name;
  fee owed;
};

inline thread_local int calls_of_all_members = 0;

struct desk {
  struct room {
    std::string guest;
    mutable int looks = 0;
  };
  std::map<int, room> rooms;
  fee last;

  std::string apply(const book& it, const replicated::context&) {
    rooms[7].guest = it.guest;
    last.cents = it.with == bug::unrestorable ? -1 : it.with == bug::changed_by_restore ? 99 : 1;
    if (it.with == bug::own_long_text) rooms[7].guest = std::string(300, 'x') + std::to_string(++calls_of_all_members);
    if (it.with == bug::own_answer) return std::to_string(++calls_of_all_members);
    return std::string(it.with == bug::long_answer ? 5000 : 1, 'x');
  }
  [[nodiscard]] found_guest read(const find& it) const {
    if (it.with == bug::read_throws_number) throw 7;
    if (it.with == bug::mutating_read) ++rooms.at(7).looks;
    if (it.with == bug::huge_read) return {std::string(17 << 20, 'x'), {}};
    return {rooms.at(it.with == bug::read_throws ? 0 : 7).guest, {it.with == bug::undecodable_answer ? -1 : 0}};
  }
};

template <class Service>
class simulated_life : public testing::Test {
 protected:
  using client = typename Service::template client<sim::env>;

  static awaitable<void> visit(sim::env& env, client& by, bug with) {
    book room{with, std::to_string(env.random()), {with == bug::undecodable_request ? -1 : 0}};
    if (with == bug::long_request || with == bug::huge_request)
      room.guest.resize(with == bug::long_request ? 9 << 20 : 17 << 20);
    const find guest{with, {with == bug::undecodable_read ? -1 : 0}};
    (void)co_await by.apply(room);
    (void)co_await by.read(guest);
  }
  static typename sim::service_life<Service>::visit visit_with(bug with) {
    return [with](sim::env& env, client& by) { return visit(env, by, with); };
  }

  /// Empty if all seeds pass.
  static std::string report_of(std::function<void(sim::simulation&)> scenario, std::uint64_t seeds) {
    sim::explore_options options;
    options.seeds = seeds;
    options.run_twice = 0;
    options.limits.runs = 1;
    const sim::exploration found = sim::explore({"desk", "", std::move(scenario)}, options);
    sim::text_trace_options shown;
    shown.messages = false;
    return found.failure ? sim::explain(*found.failure, shown) : std::string();
  }
  static std::string report_of(bug with, std::uint64_t seeds = 1) {
    return report_of([with](sim::simulation& run) { sim::lifetime<Service>(run, visit_with(with)); }, seeds);
  }
};

using engines = testing::Types<raft::service<desk, book, find>, sequencer::service<desk, book, find>,
                               shipping::service<desk, book, find>>;
TYPED_TEST_SUITE(simulated_life, engines, );

TYPED_TEST(simulated_life, a_read_that_throws_fails_the_run) {
  EXPECT_THAT(this->report_of(bug::read_throws), HasSubstr("read() of request 1 (find) threw: map::at"));
}

TYPED_TEST(simulated_life, a_read_that_throws_a_number_fails_the_run) {
  EXPECT_THAT(this->report_of(bug::read_throws_number), HasSubstr("threw something that is no std::exception"));
}

TYPED_TEST(simulated_life, a_request_above_a_record_or_a_frame_fails_the_run) {
  EXPECT_THAT(this->report_of(bug::long_request), HasSubstr("the service itself has failed a call: record exceeds"));
  EXPECT_THAT(this->report_of(bug::huge_request), HasSubstr("the service itself has failed a call: frame exceeds"));
}

TYPED_TEST(simulated_life, a_value_that_its_conversion_refuses_fails_the_run_with_the_reason) {
  EXPECT_THAT(this->report_of(bug::undecodable_request), HasSubstr("cannot decode request 0 (book): a fee is below 0"));
  EXPECT_THAT(this->report_of(bug::undecodable_read), HasSubstr("cannot decode request 1 (find): a fee is below 0"));
  EXPECT_THAT(this->report_of(bug::undecodable_answer), HasSubstr("cannot decode the answer: a fee is below 0"));
}

TYPED_TEST(simulated_life, a_system_error_of_the_leaders_work_fails_the_run) {
  for (const std::errc code : {std::errc::connection_refused, std::errc::io_error}) {
    const auto on_open = [code](sim::env&, replicated::service_member<sim::env, TypeParam>& member) {
      member.while_leading([code]() -> awaitable<void> {
        throw system_error(generic_error(code), "smtp");
        co_return;
      });
    };
    const auto scenario = [&](sim::simulation& run) {
      sim::lifetime<TypeParam>(run, this->visit_with(bug::none), {}, on_open);
    };
    EXPECT_THAT(this->report_of(scenario, 1), HasSubstr("while_leading(): smtp"));
  }
}

TYPED_TEST(simulated_life, an_answer_above_a_frame_fails_the_run) {
  EXPECT_THAT(this->report_of(bug::huge_read), HasSubstr("the service itself has failed a call: result exceeds"));
}

TYPED_TEST(simulated_life, an_answer_that_a_retry_loses_fails_the_run) {
  EXPECT_THAT(this->report_of(bug::long_answer, 100), HasSubstr("longer than max_response_bytes"));
}

TYPED_TEST(simulated_life, a_divergent_state_names_its_field_and_both_values) {
  const std::string report = this->report_of(bug::mutating_read);
  EXPECT_THAT(report, ContainsRegex(R"(state\.rooms\[7\]\.looks is [0-9]+ on member., but [0-9]+ on member.)"));
  EXPECT_THAT(report, Not(HasSubstr("operator  crashes")));
}

TYPED_TEST(simulated_life, two_long_texts_are_shown_where_they_differ) {
  EXPECT_THAT(this->report_of(bug::own_long_text),
              ContainsRegex(R"(is \.\.\.x+[0-9]+" on member., but \.\.\.x+[0-9]+")"));
}

TYPED_TEST(simulated_life, a_state_that_a_restore_changes_names_its_field_and_both_values) {
  // No request follows the last restart, which loads a snapshot.
  const auto scenario = [](sim::simulation& run) {
    const sim::service_group group = sim::add_service<TypeParam>(run);
    const auto use = [](sim::env& env, replicated::cluster of) -> awaitable<void> {
      typename TypeParam::template client<sim::env> client(env, of);
      co_await TestFixture::visit(env, client, bug::changed_by_restore);
      co_await sleep_for(env, 1000h);
    };
    run.add("user", [=](sim::env& env) { return use(env, group.cluster()); });
    run.in().run_for(5s);
    group.require_equal_states();
  };
  EXPECT_THAT(this->report_of(scenario, 1), ContainsRegex(R"(state\.last is (99|100) on member., but (99|100) on)"));
}

TYPED_TEST(simulated_life, the_restore_goes_to_empty_disks_on_all_members) {
  const auto scenario = [&](sim::simulation& run) {
    sim::lifetime<TypeParam>(run, this->visit_with(bug::none));
    throw sim::requirement_failed("the end");
  };
  sim::explore_options options;
  options.seeds = 1;
  options.shrink = false;
  sim::text_trace_options shown;
  shown.messages = false;
  shown.most_lines = 100'000;
  const std::string report = sim::explain(sim::explore({"desk", "", scenario}, options).failure.value(), shown);
  EXPECT_THAT(report, HasSubstr("FAILED: the end"));
  for (const char* name : {"member1", "member2", "member3"})
    EXPECT_THAT(report, HasSubstr(name + std::string(" gets an empty disk")));
}

TYPED_TEST(simulated_life, a_divergent_answer_names_its_request_and_both_values) {
  EXPECT_THAT(
      this->report_of(bug::own_answer),
      ContainsRegex(
          R"(answers to request 0 \(book\) in record [0-9]+ differ: answer is "[0-9]+" on member., but "[0-9]+")"));
}

TYPED_TEST(simulated_life, a_refused_snapshot_gives_its_reason) {
  const std::string report = this->report_of(bug::unrestorable);
  EXPECT_THAT(report.substr(0, report.find('\n')), AllOf(HasSubstr("state.last"), HasSubstr("a fee is below 0")));
}

TYPED_TEST(simulated_life, runs_the_options_and_the_leaders_work_of_the_program) {
  std::set<node_id> workers;
  int configured = 0;
  const auto configure = [&configured](typename TypeParam::engine_options& options) {
    options.checks.period = 0s;  // which the simulator overrides
    ++configured;
  };
  const auto on_open = [&workers](sim::env& env, replicated::service_member<sim::env, TypeParam>& member) {
    member.while_leading([&workers, &env, &member] {
      workers.insert(member.untyped().hello().node);
      return sleep_for(env, 1000h);
    });
  };
  const auto scenario = [&](sim::simulation& run) {
    sim::lifetime<TypeParam>(run, this->visit_with(bug::none), configure, on_open);
  };
  EXPECT_EQ(this->report_of(scenario, 3), "");
  EXPECT_EQ(configured, 3);
  EXPECT_GE(workers.size(), 2U);
}

// The upgrade's record is refused without a suspension, and no other event follows.
TEST(simulated_upgrade, takes_effect_once_a_full_disk_has_room) {
  using first = tally::service<shipping::service>;
  const auto scenario = [](sim::simulation& run) {
    const sim::service_group group = sim::add_service<first>(run, 1);
    const auto answers = std::make_shared<int>();
    const auto use = [](sim::env& env, replicated::cluster of, std::shared_ptr<int> count) -> awaitable<void> {
      first::client<sim::env> client(env, of);
      const tally::add one;
      (void)co_await client.apply(one);
      co_await client.close();
      ++*count;
      co_await sleep_for(env, 1000h);
    };
    sim::node& user = run.add("user", [=](sim::env& env) { return use(env, group.cluster(), answers); });
    run.require(run.in().run_until([&] { return *answers == 1; }, 10s), "the group does not start");
    run.in().run_for(1s);
    group.run_version<tally::service<shipping::service, 1>>(1);
    group.member(1).storage.set_capacity(group.member(1).storage.used());
    run.in().run_for(3s);
    group.member(1).storage.set_capacity(UINT64_MAX);
    user.start();
    run.require(run.in().run_until([&] { return *answers == 2; }, 30s), "the group serves no request");
  };
  sim::explore_options options;
  options.seeds = 20;
  const sim::exploration found = sim::explore({"upgrade", "", scenario}, options);
  EXPECT_FALSE(found.failure) << sim::explain(*found.failure);
}

}  // namespace lockstep::simulated_life_test
