// A server with a log and too many clients must keep descriptors for its files and connections for its members.
#include "connections.hpp"

#include "lockstep/log/append_log.hpp"

namespace lockstep::scenarios {
namespace crowd_scenario {

using log_type = basic_append_log<sim::env>;

constexpr std::size_t descriptors = 40;
constexpr std::size_t clients = 45;

struct crowd_book {
  explicit crowd_book(sim::simulation& of) : wrong(of) {}

  findings wrong;
  std::uint64_t members_answers = 0;
  std::size_t max_connections = 1024;  ///< at the default, descriptors are the limit
  std::size_t reserved = 0;
};

awaitable<void> write_down(log_type& log, channel_type& up) {
  for (;;) {
    const frame_view asked = co_await up.receive();
    const std::uint64_t id = asked.id;
    const position at = log.append(log.last().epoch, asked.payload);
    co_await log.durable(at.index);
    co_await up.send(1, id, bytes_view());
  }
}

// Opens other files, as a program does for a checkpoint or its configuration.
awaitable<void> open_files(sim::env& on, log_type& log, crowd_book& know) {
  for (;;) {
    error_code ec;
    (void)on.open("/checkpoint", open_mode::create, ec);  // and closed again
    know.wrong.must(ec != std::errc::too_many_files_open, "connections have left the program no file to open");
    know.wrong.must(!log.failure(), "the log has failed under a crowd of clients");
    co_await sleep_for(on, 20ms);
  }
}

awaitable<void> serve_crowd(sim::env& on, crowd_book& know) {
  sim::random_stream random(on.random());
  auto opened = co_await log_type::open(on, "/log", drawn_log_options(random));
  if (!opened.log) throw std::logic_error("the log cannot be opened: " + opened.report.reason);
  log_type& log = *opened.log;
  server_options serving;
  serving.channel.cluster = "scenario";
  serving.channel.idle_timeout = 4s;  // drops clients that lost power
  serving.max_connections = know.max_connections;
  server_type server(on, address("0.0.0.0", port), serving);
  for (const char* const purpose : {"clients", "members"}) {
    server.on(purpose, [&log](channel_type& up) { return write_down(log, up); });
  }
  server.reserve("members", know.reserved);
  task_group tasks(on.get_executor());
  tasks.spawn(server.run());
  tasks.spawn(open_files(on, log, know));
  co_await tasks.join();
}

awaitable<void> ask_once(sim::env& on, const char* purpose, std::uint64_t& answers, duration stays) {
  channel_options options;
  options.cluster = "scenario";
  options.purpose = purpose;
  options.handshake_timeout = 1s;
  options.idle_timeout = 2s;
  sim::env::stream stream = co_await on.connect(address("server", port), 1s);
  channel_type up(on, std::move(stream), options);
  (void)co_await up.handshake();
  const std::vector<std::byte> text(700);
  co_await up.send(1, 1, text);
  (void)co_await up.receive();
  ++answers;
  co_await sleep_for(on, stays);
}

awaitable<void> come_again(sim::env& on, const char* purpose, std::uint64_t& answers, std::uint64_t seed) {
  sim::random_stream random(seed);
  for (;;) {
    const auto stays = std::chrono::milliseconds(random.below(3000));
    try {
      co_await ask_once(on, purpose, answers, stays);
    } catch (const system_error&) {  // refused or disconnected; retry
    }
    co_await sleep_for(on, std::chrono::milliseconds(random.between(10, 200)));
  }
}

awaitable<void> be_many(sim::env& on, std::size_t many, const char* purpose, std::uint64_t& answers) {
  task_group all(on.get_executor());
  for (std::size_t i = 0; i < many; ++i) all.spawn(come_again(on, purpose, answers, on.random()));
  co_await all.join();
}

void run_crowd(sim::simulation& of) {
  sim::random_stream random = of.random("crowd");
  crowd_book know(of);
  no_program_may_fail(of, know.wrong);
  if (random.chance(0.5)) {
    know.max_connections = random.between(4, 12);
    know.reserved = random.between(1, 3);
  }
  std::uint64_t clients_answers = 0;
  sim::node& server = of.in().add_node("server");
  server.descriptor_limit = descriptors;
  of.run(server, [&know](sim::env& on) { return serve_crowd(on, know); });
  of.add("clients", [&](sim::env& on) { return be_many(on, clients, "clients", clients_answers); });
  if (know.reserved != 0) {
    of.add("member", [&](sim::env& on) { return be_many(on, 1, "members", know.members_answers); });
  }
  of.chaos(network_faults(3s));
  of.require(know.wrong.first());
  of.calm();
  const std::uint64_t before = clients_answers;
  const std::uint64_t members_before = know.members_answers;
  const bool live = of.in().run_until(
      [&] {
        const bool member = know.reserved == 0 || know.members_answers >= members_before + 2;
        return know.wrong.first() || (member && clients_answers > before);
      },
      15s);
  of.require(know.wrong.first());
  of.require(live, know.reserved != 0 ? "clients keep a member out for 15 s" : "no client was answered for 15 s");
}

}  // namespace crowd_scenario

sim::scenario crowded_server() {
  return {"crowd", "an overloaded server keeps descriptors for its files and room for its members",
          &crowd_scenario::run_crowd};
}

}  // namespace lockstep::scenarios
