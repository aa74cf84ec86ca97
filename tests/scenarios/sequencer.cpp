// A sequencer group under every fault: nodes with logs and connections, leaders that the scenario appoints (sometimes
// several at once), and clients with sessions that move from node to node.
#include "sequencer_members.hpp"

namespace lockstep::scenarios {
namespace sequencer_scenario {

// --- clients

struct client {
  client(sim::env& env, model& group, std::size_t its_number, sender_id& last)
      : on(env), in(group), number(its_number), sender(last) {}

  sim::env& on;
  model& in;
  const std::size_t number;
  sender_id& sender;  // of the latest session; survives restarts
  std::optional<session> mine;

  [[nodiscard]] instant now() const { return on.now().time_since_epoch(); }

  // The outcome of the previous session's pending messages stays unknown.
  void begin_session() {
    in.order.crashed(sender);
    sender = ++in.senders;
    session_options options;
    options.resend_after = 500ms;
    options.most_in_flight = in.options.core.senders.window;
    options.doubt = 3500ms;  // a path may take 2 s longer, and a takeover 1 s
    mine.emplace(sender, log_time_ns, options);
  }

  void say_something() {
    std::string text = "message " + std::to_string(on.random());
    text.resize(on.random() % 20 == 0 ? 2000 : text.size(), '.');
    const message_name what{mine->sender(), mine->say(as_bytes(text))};
    const std::uint64_t hash = hash_of(what, as_bytes(text));
    in.hashes[hash] = what.n;
    if (in.quorum) sim::simulation::require(in.order.sent(what.sender, what.n, hash, in.now()));
  }

  awaitable<void> talk(channel_type& over) {
    for (const instant until = now() + std::chrono::milliseconds(on.random() % 8000); now() < until;) {
      if (!in.load.quiet && mine->pending() < 20) say_something();
      in.pending[number] = mine->pending();
      while (const auto next = mine->next(now())) {
        byte_buffer bytes;
        field_writer(bytes).number(next->sender).number(next->n).number(next->since_ns);
        bytes.append(next->payload);
        co_await over.send(submit_kind, 0, bytes.view());
      }
      co_await sleep_for(
          on, duration(static_cast<std::int64_t>(on.random() % static_cast<std::uint64_t>(in.load.slow.count()))));
    }
    throw system_error(errc::closed, "goes elsewhere");
  }

  awaitable<void> hear(channel_type& over) {
    for (;;) {
      const frame_view frame = co_await over.receive();
      field_reader fields(frame.payload);
      answer of;
      of.sender = fields.number<sender_id>();
      of.n = fields.number<std::uint64_t>();
      of.status = static_cast<submit_status>(fields.number<std::uint64_t>());
      of.index = fields.number<index_t>();
      if (const auto done = mine->heard(of, now())) {
        in.acknowledged({of.sender, of.n}, of.index);
        ++in.load.ordered[number];
      }
      in.pending[number] = mine->pending();
      if (mine->has_ended()) {
        in.session_ended(mine->sender());
        begin_session();
      }
    }
  }

  awaitable<void> visit(node_id target) {
    sim::env::stream stream = co_await on.connect(address(sequencer::test::host_of(target), 7000), 500ms);
    channel_options options = in.channel;
    options.cluster = "test";
    options.purpose = client_purpose;
    channel_type over(on, std::move(stream), options);
    (void)co_await over.handshake();
    const frame_view hello = co_await over.receive();
    log_time_ns = field_reader(hello.payload).number<std::uint64_t>();
    if (!mine) begin_session();
    mine->reconnected();
    task_group both(on.get_executor());
    both.spawn(talk(over));
    both.spawn(hear(over));
    co_await both.join();
  }

  std::uint64_t log_time_ns = 0;  // as the last node reported it
};

awaitable<void> speak(sim::env& on, model& in, std::size_t number, sender_id& last) {
  client self(on, in, number, last);
  for (;;) {
    try {
      co_await self.visit(1 + on.random() % in.nodes);
    } catch (const system_error&) {
      // The connection failed; try another node.
    }
    co_await sleep_for(on, std::chrono::milliseconds(5 + on.random() % 100));
  }
}

// --- the scenario

void served_again(model& in, const std::string& when) {
  const std::vector<std::uint64_t> before = in.load.ordered;
  const auto all_served = [&] {
    for (std::size_t i = 0; i < before.size(); ++i) {
      if (in.load.ordered[i] < before[i] + 3) return false;
    }
    return true;
  };
  sim::simulation::require(in.run.in().run_until(all_served, 60s), "a client was not served for 60 s " + when);
}

void all_agree(model& in) {
  in.load.quiet = true;
  std::string lacking;
  const auto agreed = [&] {
    lacking.clear();
    for (std::size_t i = 0; i < in.pending.size(); ++i) {
      if (in.pending[i] != 0) lacking += "client " + std::to_string(i + 1) + " waits for an answer, ";
    }
    for (node_id id = 1; id <= in.nodes; ++id) {
      const memory& has = in.programs[id - 1];
      const member* const up = in.live[id - 1];
      if (!up) lacking += "node " + std::to_string(id) + " is down, ";
      // Its program may remember more than it has found in its log again.
      const bool knows_all = up && up->node->core().delivered() == has.last.index;
      if (up && !knows_all) lacking += "node " + std::to_string(id) + " has just begun, ";
      if (has.last != in.programs[0].last) {
        lacking += "node " + std::to_string(id) + " has " + std::to_string(has.last.index) + " and node 1 " +
                   std::to_string(in.programs[0].last.index) + ", ";
      }
    }
    return lacking.empty();
  };
  const bool all = in.run.in().run_until(agreed, 60s);
  sim::simulation::require(all, "the group did not converge within 60 s: " + lacking);
  for (const memory& each : in.programs) {
    sim::simulation::require(each.messages == in.programs[0].messages, "two nodes have delivered different messages");
  }
  for (const member* const each : in.live) {
    sim::simulation::require(each->node->core().senders() == in.live[0]->node->core().senders(),
                             "two nodes have delivered the same in the end, but their sender tables differ");
  }
  if (in.quorum) sim::simulation::require(in.order.finished());
}

// Draws enough survivors for the group to make progress.
std::vector<sim::node*> draw_survivors(model& in, sim::random_stream& random) {
  std::vector<sim::node*> survivors;
  std::size_t may_fail = in.quorum ? (in.nodes - 1) / 2 : 0;
  for (const memory& each : in.programs) {
    if (!each.has_order && may_fail != 0) --may_fail;  // it counts in no majority
  }
  for (const auto& each : in.run.in().nodes()) {
    if (each->index < in.nodes && may_fail != 0 && random.chance(0.5))
      --may_fail;
    else
      survivors.push_back(each.get());
  }
  return survivors;
}

void draw_options(model& in, sim::random_stream random) {
  in.nodes = std::array<std::size_t, 5>{3, 3, 3, 5, 1}[random.below(5)];
  in.quorum = random.chance(0.7);
  in.remembers = random.chance(0.5);
  in.load.slow = std::chrono::milliseconds(5 + random.below(200));
  in.appointing.patience = std::chrono::milliseconds(1000 + random.below(4000));
  in.appointing.restless = random.chance(0.5) ? 0.02 : 0;
  in.channel.keepalive = 200ms;
  in.channel.idle_timeout = 1500ms;
  node_options& options = in.options;
  options.cluster = "test";
  options.directory = "/data";
  for (node_id id = 1; id <= in.nodes; ++id) options.members[id] = sequencer::test::host_of(id) + ":7000";
  options.log = drawn_log_options(in.run.random("log options"));
  options.log.segment_bytes *= 16;  // they are never compacted
  options.max_batch_bytes = std::size_t{256} << random.below(10);
  options.checkpoint_after = std::uint64_t{1} << random.below(12);
  in.closes = random.chance(in.quorum ? 0.2 : 0.7);
  if (in.closes && random.chance(0.5)) options.checkpoint_after = 100'000;  // only then
  core_options& core = options.core;
  core.quorum_acks = in.quorum;
  core.heartbeat_interval = std::chrono::milliseconds(20 + random.below(100));
  core.takeover_limit = std::chrono::milliseconds(200 + random.below(800));
  core.fetch_wait = std::chrono::milliseconds(random.below(20));
  core.fetches_in_flight = 1 + random.below(4);
  core.holdback_bytes = std::uint64_t{1000} << random.below(12);
  core.most_behind = random.chance(0.5) ? 100'000 : 5 + random.below(100);
  core.senders.window = 1 + random.below(64);
  if (random.chance(0.2)) core.senders.expiry_ns = 2'000'000'000;
  core.max_undelivered_bytes = random.chance(0.2) ? 5000 : 16u << 20;
}

void run(sim::simulation& of) {
  const auto in_owner = std::make_shared<model>(of);
  model& in = *in_owner;
  of.keep(in_owner);
  draw_options(in, of.random("group"));
  of.on_end = &may_end;
  in.live.resize(in.nodes);
  in.programs.resize(in.nodes);
  sim::random_stream random = of.random("clients");
  const std::size_t clients = 1 + random.below(4);
  in.load.ordered.resize(clients);
  in.pending.resize(clients);
  in.load.last_senders.resize(clients);
  for (node_id id = 1; id <= in.nodes; ++id) {
    sim::node& made = of.add(sequencer::test::host_of(id), [&in, id](sim::env& on) { return live(on, in, id); });
    in.disks.emplace_back(made.storage);
  }
  for (sim::durable_view& each : in.disks) {
    in.oracles.push_back(std::make_unique<sim::check::durability_oracle<sim::durable_view>>(each, "/data/log"));
  }
  for (std::size_t i = 0; i < clients; ++i) {
    of.add("client" + std::to_string(i + 1),
           [&in, i](sim::env& on) { return speak(on, in, i, in.load.last_senders[i]); });
  }
  in.keep_looking();
  in.appointing.progress_at = -in.appointing.patience;
  in.keep_electing();

  in.keep_closing();

  sim::fault_plan_options faults;
  faults.lasts = 20s;
  of.chaos(faults);
  in.appointing.restless = 0;
  in.closes = false;
  of.calm(draw_survivors(in, random));
  served_again(in, "after the faults, by a majority");
  of.calm();
  served_again(in, "after all faults");
  all_agree(in);
}

}  // namespace sequencer_scenario

sim::scenario one_order() {
  return {"sequencer", "nodes put the messages of clients into one order while leaders change",
          &sequencer_scenario::run};
}

}  // namespace lockstep::scenarios
