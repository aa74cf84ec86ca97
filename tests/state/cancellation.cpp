// Cancels an operation after each event of the simulator in turn, so also between its wake-up and its resumption. As
// under Asio's `||`, a result that comes after the cancellation is discarded. Each row then checks what the operation's
// comment promises.
#include "lockstep/log.hpp"
#include "lockstep/rpc.hpp"
#include "lockstep/sim.hpp"

#include "scenarios/state_group.hpp"

#include <gmock/gmock.h>

namespace lockstep::cancellation {
namespace {

using namespace std::chrono_literals;
using log_type = basic_append_log<sim::env>;
using channel_type = basic_channel<sim::env>;

class trial {
 public:
  explicit trial(sim::env& on) : env(on), beside(on.get_executor()), racing_(on.get_executor()) {}

  /// Runs the operation under test. @return whether it has completed before its cancellation.
  awaitable<bool> race(awaitable<void> operation) {
    is_racing = true;
    racing_.spawn(note_end(std::move(operation)));
    co_await racing_.join();
    co_return has_won;
  }
  void cancel() { racing_.cancel(); }

  sim::env& env;
  task_group beside;
  bool is_racing = false;
  bool has_won = false;
  bool is_checked = false;

  // A row's objects end with the process.
  std::unique_ptr<log_type> log;
  std::unique_ptr<channel_type> near, far;
  template <class T, class... Arguments>
  T& make(Arguments&&... given) {
    const auto made = std::make_shared<T>(std::forward<Arguments>(given)...);
    kept_.push_back(made);
    return *made;
  }

 private:
  awaitable<void> note_end(awaitable<void> operation) {
    co_await std::move(operation);
    has_won = !racing_.cancelled();
  }

  task_group racing_;
  std::vector<std::shared_ptr<void>> kept_;
};

template <class T>
awaitable<void> drop(awaitable<T> operation) {
  (void)co_await std::move(operation);
}

template <class T>
awaitable<void> store(awaitable<T> operation, T& result) {
  T got = co_await std::move(operation);
  result = std::move(got);
}

// --- the log

awaitable<log_type::open_result> open_log(trial& in) {
  log_options options;
  options.segment_bytes = log_format::segment_header_bytes + 100;
  return log_type::open(in.env, "/log", options);
}

awaitable<void> fill_log(trial& in) {
  auto opened = co_await open_log(in);
  in.log = std::move(opened.log);
  while (in.log->last().index < 5) in.log->append(1, as_bytes("record"));
}

awaitable<void> log_open(trial& in) {
  auto& opened = in.make<log_type::open_result>();
  const bool won = co_await in.race(store(open_log(in), opened));
  EXPECT_EQ(opened.log != nullptr, won) << "a discarded log cannot be closed";
  if (!won) co_await fill_log(in);
}

template <class Cursor>
awaitable<void> read_first(trial& in, Cursor& reader) {
  const bool won = co_await in.race(drop(reader.next(1)));
  const record_batch batch = co_await reader.next(1);
  EXPECT_EQ(batch.first(), won ? 2U : 1U);
}

awaitable<void> cursor_next(trial& in) {
  co_await fill_log(in);
  co_await read_first(in, in.make<basic_cursor<sim::env>>(*in.log, 1U));
}

awaitable<void> file_cursor_next(trial& in) {
  co_await fill_log(in);
  co_await read_first(in, in.make<basic_file_cursor<sim::env>>(in.env, "/log", 1U));
}

awaitable<void> durable(log_type& log) { return log.durable(6); }
awaitable<void> sync(log_type& log) { return log.sync(); }
awaitable<void> truncate(log_type& log) { return log.truncate_suffix(2); }
awaitable<void> compact(log_type& log) { return drop(log.compact_prefix(5)); }
awaitable<void> retain(log_type& log) { return drop(log.apply_retention({0, 1ns}, 5)); }
awaitable<void> reset(log_type& log) { return log.reset({1, 9, 9}); }
awaitable<void> close(log_type& log) { return log.close(); }

// The change is made whole or not at all.
template <awaitable<void> (*Change)(log_type&), index_t Last>
awaitable<void> log_change(trial& in) {
  co_await fill_log(in);
  co_await in.log->sync();
  in.log->append(1, as_bytes("staged"));
  const bool won = co_await in.race(Change(*in.log));
  co_await in.log->close();
  auto opened = co_await open_log(in);
  in.log = std::move(opened.log);
  sim::simulation::require(in.log != nullptr, opened.report.reason);
  EXPECT_THAT(in.log->last().index, testing::AnyOf(Last, won ? Last : 6));
}

// --- channels and calls

awaitable<void> accept_far(trial& in, sim::env::acceptor& at) {
  sim::env::stream accepted = co_await at.accept();
  in.far = std::make_unique<channel_type>(in.env, std::move(accepted), channel_options());
  (void)co_await in.far->handshake();
}

awaitable<void> connect(trial& in) {
  const address where("n1:1");
  error_code ec;
  sim::env::acceptor listening = in.env.listen(where, ec);
  in.beside.spawn(accept_far(in, listening));
  in.near = co_await dial_channel(in.env, where, channel_options(), 1s);
  co_await in.beside.join();
}

template <auto Receive>
awaitable<void> channel_receive(trial& in) {
  co_await connect(in);
  co_await in.far->send(1, 1, as_bytes("first"));
  const bool won = co_await in.race(drop((*in.near.*Receive)()));
  co_await in.far->send(1, 2, as_bytes("second"));
  const frame_view next = co_await in.near->receive();
  EXPECT_EQ(next.id, won ? 2U : 1U);
}

awaitable<void> collect_sizes(channel_type& from, std::vector<std::size_t>& sizes) {
  while (sizes.empty() || sizes.back() != 0) {
    const frame_view next = co_await from.receive();
    sizes.push_back(next.payload.size());
  }
}

awaitable<void> channel_send(trial& in) {
  co_await connect(in);
  std::vector<std::size_t> sizes;
  in.beside.spawn(collect_sizes(*in.far, sizes));
  std::string large(600'000, 'x');
  const bool won = co_await in.race(in.near->send(1, 1, as_bytes(large)));
  large.assign(large.size(), 'y');  // would break the checksum of a frame that still refers to it
  co_await in.near->send(1, 2, bytes_view());
  co_await in.beside.join();
  EXPECT_THAT(sizes.front(), testing::AnyOf(large.size(), won ? large.size() : 0));
}

awaitable<void> echo(const rpc_request& in, rpc_reply& out) { co_return out.body().append(in.arguments); }
awaitable<void> two_items(const rpc_request& /*in*/, rpc_item_writer& out) {
  co_await out.write(as_bytes("first"));
  co_await out.write(as_bytes("second"));
}

basic_rpc_client<sim::env>& start_rpc(trial& in) {
  const address where("n1:1");
  const rpc_service& service = in.make<rpc_service>().on(1, &echo).on_stream(2, &two_items);
  in.beside.spawn(in.make<basic_server<sim::env>>(in.env, where, server_options()).on("rpc", service).run());
  return in.make<basic_rpc_client<sim::env>>(in.env, rpc_client_options({where}, "rpc"));
}

awaitable<void> rpc_call(trial& in) {
  auto& client = start_rpc(in);
  byte_buffer first, second;
  (void)co_await in.race(drop(client.call(1, as_bytes("first"), first, 5s)));
  first.clear();
  (void)co_await client.call(1, as_bytes("second"), second, 5s);
  EXPECT_EQ(first.size(), 0U);
  EXPECT_EQ(as_text(second.view()), "second");
}

awaitable<void> rpc_stream_next(trial& in) {
  const auto peer = co_await start_rpc(in).connection(time_point::max());
  auto items = co_await peer->open_stream(2, bytes_view());
  const bool won = co_await in.race(drop(items.next()));
  const std::optional<bytes_view> next = co_await items.next();
  EXPECT_EQ(as_text(next.value()), won ? "second" : "first");
}

// --- members

awaitable<void> elector_changed(trial& in) {
  using elector_type = election::basic_elector<sim::env>;
  mesh_options named;
  named.id = 1;
  election::elector_options options;
  options.directory = "/election";
  options.members.insert(1);
  auto& elector = in.make<std::unique_ptr<elector_type>>();
  co_await store(elector_type::open(in.env, options, in.make<basic_mesh<sim::env>>(in.env, named)), elector);
  in.beside.spawn(elector->run());
  election::leadership known;
  const bool won = co_await in.race(drop(elector->changed(known)));
  EXPECT_EQ(known != election::leadership(), won);
}

// The cancelled command is applied at most once, and the next one gets its own result.
template <class Way>
awaitable<void> member_apply(trial& in) {
  typename Way::options options;
  options.id = 1;
  options.members[1] = address("n1:1");
  options.directory = "/data";
  auto& machine = in.make<scenarios::state_group::journal>();
  auto& member = in.make<std::unique_ptr<typename Way::member>>();
  co_await store(Way::member::open(in.env, options, machine), member);
  in.beside.spawn(member->run());
  (void)co_await member->apply(as_bytes("command 1"), 20s);
  const bool won = co_await in.race(drop(member->apply(as_bytes("command 2"), 5s)));
  const raft::group_answer last = co_await member->apply(as_bytes("command 3"), 5s);
  EXPECT_THAT(machine.all.size(), testing::AnyOf(3U, won ? 3U : 2U));
  EXPECT_EQ(read_value<std::uint64_t>(last.result.view()), machine.all.size() - 1);
}

// --- the table

struct row {
  const char* name;
  awaitable<void> (*run)(trial&);

  friend std::ostream& operator<<(std::ostream& to, const row& of) { return to << of.name; }
};

const row rows[] = {
    {"log_open", &log_open},
    {"log_durable", &log_change<durable, 6>},
    {"log_sync", &log_change<sync, 6>},
    {"log_truncate_suffix", &log_change<truncate, 2>},
    {"log_compact_prefix", &log_change<compact, 6>},
    {"log_apply_retention", &log_change<retain, 6>},
    {"log_reset", &log_change<reset, 9>},
    {"log_close", &log_change<close, 6>},
    {"cursor_next", &cursor_next},
    {"file_cursor_next", &file_cursor_next},
    {"channel_receive", &channel_receive<&channel_type::receive>},
    {"channel_receive_batch", &channel_receive<&channel_type::receive_batch>},
    {"channel_send", &channel_send},
    {"rpc_call", &rpc_call},
    {"rpc_stream_next", &rpc_stream_next},
    {"elector_changed", &elector_changed},
    {"shipping_apply", &member_apply<scenarios::state_group::by_shipping>},
    {"sequencer_apply", &member_apply<scenarios::state_group::by_sequencer>},
};

awaitable<void> run_row(sim::env& env, row tried, std::weak_ptr<trial>& shown) {
  const auto in = std::make_shared<trial>(env);
  shown = in;
  try {
    co_await tried.run(*in);
  } catch (const std::exception& error) {
    ADD_FAILURE() << error.what();
  }
  in->is_checked = true;
  co_await sleep_for(env, duration::max());
}

// @return whether the operation has completed within so many events.
bool cancel_after(const row& tried, int events) {
  SCOPED_TRACE("cancelled after " + std::to_string(events) + " events");
  std::weak_ptr<trial> shown;
  sim::world world(1);
  world.add_node("n1").start([&](sim::env& env) { return run_row(env, tried, shown); });
  EXPECT_TRUE(world.run_until([&] { return !shown.expired() && shown.lock()->is_racing; }, 1min));
  trial& in = *shown.lock();
  for (int i = 0; i < events; ++i) world.step();
  in.cancel();
  EXPECT_TRUE(world.run_until([&] { return in.is_checked; }, 1min));
  return in.has_won;
}

struct cancelled : testing::TestWithParam<row> {};
INSTANTIATE_TEST_SUITE_P(operations, cancelled, testing::ValuesIn(rows), testing::PrintToStringParamName());

TEST_P(cancelled, keeps_its_promise_at_each_wait) {
  int events = 0;
  while (!cancel_after(GetParam(), events) && !HasFailure()) ASSERT_LT(++events, 1000) << "it does not complete";
  EXPECT_GT(events, 0) << "it does not wait";
}

}  // namespace
}  // namespace lockstep::cancellation
