// A service in its later releases: migrations, dropped code, states that cannot be restored, and timers that throw.
#include "each_engine.hpp"

namespace lockstep::raft::test::later_releases {
struct money {
  std::int64_t cents = 0;
  static inline std::int64_t least = 0;
};
}  // namespace lockstep::raft::test::later_releases

template <>
struct lockstep::value_as<lockstep::raft::test::later_releases::money> {
  using money = raft::test::later_releases::money;
  static std::int64_t to(const money& it) { return it.cents; }
  static money from(std::int64_t cents) {
    if (cents < money::least) throw std::invalid_argument("too little money");
    return {cents};
  }
};

namespace lockstep::raft::test::later_releases {
namespace {

struct add {
  std::int32_t amount = 0;
};
struct sum {};
struct sweep {};

struct narrow_shop {
  std::int32_t calls = 0;
  std::int32_t total = 0;
  void apply(const add& it, const context&) {
    ++calls;
    total += it.amount;
  }
  [[nodiscard]] std::int64_t read(const sum&) const { return total; }
};
struct wide_shop {
  static constexpr unsigned version = 1;
  using previous = narrow_shop;
  static wide_shop migrate(previous old) { return {old.total + std::int64_t{1000} * old.calls}; }
  std::int64_t total = 7;
  void apply(const add& it, const context&) { total += it.amount; }
  void apply(const sweep&, const context&) { total = 0; }
  [[nodiscard]] std::int64_t read(const sum&) const { return total; }
};
struct latest_shop {
  static constexpr unsigned version = 2;
  static constexpr unsigned oldest_version = 1;
  std::int64_t total = 7;
  void upgraded(unsigned, const context&) {}
  void apply(const add& it, const context&) { total += it.amount; }
  [[nodiscard]] std::int64_t read(const sum&) const { return total; }
};
struct strict_shop {
  money total;
  transient<int> reads;
  std::optional<log_time> due;
  void apply(const add& it, const context&) { total.cents += it.amount; }
  void apply(const sweep&, const context& now) { due = now.time + 1s; }
  [[nodiscard]] std::int64_t read(const sum&) const {
    ++*reads;
    return total.cents;
  }
  [[nodiscard]] std::optional<log_time> next_deadline() const { return due; }
  void on_deadline(const context&) {
    if (total.cents < 10) throw std::runtime_error("a bug");
    due.reset();
    total.cents = 0;
  }
};
using first = service<narrow_shop, add, sum>;
using second = service<wide_shop, add, sum, sweep>;
using third = service<latest_shop, add, sum>;
using strict = service<strict_shop, add, sum, sweep>;

class service_later_releases : public engine_fixture {
 protected:
  service_later_releases() {
    money::least = 0;
    group.member_options().on_event = [text = warnings](const member_event& it) {
      if (it.is_trouble) *text += it.text + "\n";
    };
  }
  template <class Service, class Request>
  void send(const Request& wanted) {
    auto client = client_of<Service>();
    get(client.apply(wanted));
  }

  template <class Service>
  struct opened {
    service_member<sim::env, Service>* self = nullptr;
    sim::env* env = nullptr;
    awaitable<void> live(sim::env& on, cluster of, node_options options, member_options with) {
      typename Service::state_type state;
      const auto made = co_await Service::open(on, of, 1, state, "/bank", options, with);
      self = made.get();
      env = &on;
      co_await made->run();
    }
  };
  /// Restarts member 1 as an object.
  template <class Service>
  opened<Service> open() {
    const auto made = std::make_shared<opened<Service>>();
    group.member(1).crash();
    run.run(group.member(1), [this, made](sim::env& on) {
      return made->live(on, group.cluster(), group.options(), group.member_options());
    });
    if (!group.member(1).running()) group.member(1).start();
    run.in().run_for(5s);
    return *made;
  }

  const std::shared_ptr<std::string> warnings = std::make_shared<std::string>();
};

using service_later_releases_under_raft = service_later_releases;
INSTANTIATE_TEST_SUITE_P(only, service_later_releases_under_raft, testing::Values("raft"), engine_name);
INSTANTIATE_TEST_SUITE_P(under, service_later_releases, all_engines(), engine_name);

TEST_P(service_later_releases, a_state_is_migrated_once_all_members_have_the_new_type) {
  start<first>();
  send<first>(add{1});
  expect_no_divergence();  // member 1 takes a snapshot
  start<second>({1, 2});
  send<second>(add{2});
  expect_no_divergence();
  start<first>({1});  // from a snapshot that the new program has written
  start<second>({3});
  send<first>(add{3});
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(show<second>(id, sum{}), 6);
  start<second>({1});
  send<first>(add{4});
  start<second>();
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(show<second>(id, sum{}), 3010);
  expect_no_divergence();
  start<third>({1});
  EXPECT_EQ(show<third>(1, sum{}), 3010);
  start<first>({2});
  EXPECT_THAT(stop_of(2), HasSubstr("types differ"));
}

TEST_P(service_later_releases, a_new_group_migrates_nothing) {
  start<second>();
  EXPECT_EQ(show<second>(1, sum{}), 7);
}

TEST_P(service_later_releases, data_from_before_the_oldest_version_is_refused) {
  start<first>();
  start<third>({1});
  EXPECT_THAT(stop_of(1), HasSubstr("this data is of version 0, and this program's oldest_version is 1"));
}

TEST_P(service_later_releases_under_raft, an_earlier_upgrade_in_a_later_program_warns) {
  third::machine machine;
  machine.start([this](const std::string& text) { *warnings += text; });
  machine.pass_time(0, entry());
  machine.upgrade(second::shape(), entry());
  EXPECT_THAT(*warnings, HasSubstr("upgraded() of version 2 runs for the upgrade to version 1"));
}

TEST_P(service_later_releases_under_raft, a_members_own_call_waits_for_the_upgrade) {
  start<first>();
  send<first>(add{5});
  const auto one = open<second>();
  EXPECT_EQ(one.self->state().total, 1005);
  EXPECT_THAT(failure_of(begin(one.self->apply(sweep{}, 2s), one.env)).what(), HasSubstr("not every member"));
  const auto call = begin(one.self->apply(sweep{}), one.env);
  start<second>({2});
  EXPECT_FALSE(call->ended);
  start<second>({3});
  get(call);
  EXPECT_EQ(show<second>(2, sum{}), 0);
}

TEST_P(service_later_releases_under_raft, a_state_that_cannot_be_restored_replaces_no_snapshot) {
  start<strict>();
  const auto one = open<strict>();
  auto& node = one.self->untyped().node();
  send<strict>(add{5});
  run.in().run_for(1s);
  EXPECT_FALSE(get(node.snapshot(5s), one.env));
  const index_t good = node.snapshot_index();
  send<strict>(add{-10});
  run.in().run_for(1s);
  EXPECT_EQ(get(node.snapshot(5s), one.env), errc::malformed);
  std::uint64_t time_ns = 0;
  const auto cause = HasSubstr("state.total could not be restored: too little money");
  EXPECT_THAT(failure_of<lockstep::detail::worded_error>(begin(node.open_snapshot(time_ns), one.env)).what(), cause);
  EXPECT_THAT(*warnings, cause);
  EXPECT_EQ(node.snapshot_index(), good);
  start<strict>();
  EXPECT_EQ(show<strict>(1, sum{}), -5);
  money::least = 6;
  start<strict>({1});
  EXPECT_THAT(stop_of(1), HasSubstr("state.total is refused: too little money"));
}

TEST_P(service_later_releases, a_state_that_cannot_be_restored_stops_no_member) {
  start<strict>();
  send<strict>(add{-5});
  auto client = client_of<strict>();
  EXPECT_FALSE(get(client.untyped().snapshot(2s)).ok());
  EXPECT_THAT(*warnings, HasSubstr("too little money"));
  EXPECT_THAT(stops, testing::IsEmpty());
}

TEST_P(service_later_releases, a_transient_field_may_differ) {
  start<strict>();
  (void)show<strict>(2, sum{});
  send<strict>(add{5});
  expect_no_divergence();
}

TEST_P(service_later_releases, a_timer_that_throws_is_named_and_its_record_can_be_passed) {
  start<strict>();
  send<strict>(sweep{});
  wait_until([this] { return !stops.empty(); });
  const std::string why = stops.begin()->second;
  EXPECT_THAT(why, HasSubstr("on_deadline() threw: a bug"));
  group.member_options().rejected_records = {std::stoull(why.substr(why.find("record ") + 7))};
  start<strict>();
  send<strict>(add{5});
  EXPECT_THAT(*warnings, HasSubstr("passed the rejected record"));
  EXPECT_THAT(*warnings, HasSubstr("timers wait, because on_deadline() threw: a bug"));
  send<strict>(add{5});
  run.in().run_for(2s);
  EXPECT_EQ(show<strict>(1, sum{}), 0);
}

struct counted {
  counted() { most = std::max(most, ++alive); }
  counted(const counted&) : counted() {}
  counted& operator=(const counted&) = default;
  ~counted() { --alive; }
  static inline int alive = 0;
  static inline int most = 0;
};
struct row {
  transient<counted> count;
  int kept = 0;
  bool added = false;
};
struct rows {
  cow_map<int, row> all;
};

TEST(service_new_fields, are_reset_without_a_copy_of_the_map) {
  rows state;
  for (int key = 0; key < 100; ++key) state.all[key] = {{}, key, true};
  const detail::shape own = detail::shape_of<rows>();
  detail::shape old = own;
  old.parts[0].parts[1].parts.pop_back();
  detail::reset_new_fields(state, own, old);
  EXPECT_LT(counted::most, 110);
  EXPECT_EQ(state.all.size(), 100U);
  EXPECT_EQ(state.all.at(42).kept, 42);
  EXPECT_FALSE(state.all.at(42).added);
}

}  // namespace
}  // namespace lockstep::raft::test::later_releases
