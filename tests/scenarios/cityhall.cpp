// All of CityHall under every fault: a leader, replicas, and clients that write at the leader and read everywhere.
//
// In some runs an operator restores the leader's disk from an older copy. Later writes are lost and a new history
// starts: clients restart, and replicas discard the records that it lacks. In other runs the leader gets an empty disk.
// Replicas then keep their data until the operator lets them adopt the leader's history.
#include "cityhall_model.hpp"

namespace lockstep::scenarios {
namespace cityhall_scenario {

sim::env::acceptor listen(sim::env& on, std::uint16_t port) {
  error_code ec;
  sim::env::acceptor made = on.listen(address("0.0.0.0", port), ec);
  if (ec) throw system_error(ec, "listen");
  return made;
}

// Adds the records that were durable but not applied before the restart, and that of the new epoch.
void note_start(node& leader, city& in) {
  basic_append_log<sim::env>& log = leader.replication().log();
  typename basic_append_log<sim::env>::read_place place;
  place.next = std::max(index_t{in.records.size()} + 1, log.first_index());
  while (place.next <= leader.data().at().index) {
    for (const record each : log.read(place, 4096)) in.add_record(each);
  }
  if (std::exchange(in.continues_copy, false)) {
    for (const auto& [key, value] : leader.data().data().pairs()) {
      in.history.done(in.history.put(0, key, value_of(value), in.now()), in.now(), 0);
    }
  }
  leader.data().on_applied = [&in](const record& applied) { in.add_record(applied); };
  must(in.oracle->must_hold(log.last()));
  sim::simulation::require(log.last().epoch > in.epochs.last, "two incarnations of the leader have the same epoch");
  in.epochs.last = log.last().epoch;
  in.epochs.highest = std::max(in.epochs.highest, in.epochs.last);
}

// Opens a node, runs it unless the leader needs a later epoch, and closes it even after a failure.
awaitable<void> serve_once(sim::env& on, city& in, std::size_t number) {
  node_settings settings;
  settings.options = in.options;
  settings.id = number + 1;
  settings.clients.emplace(listen(on, 7878));
  if (number == 0) settings.replicas.emplace(listen(on, 7879));
  if (number != 0) settings.options.leaders.emplace_back("leader", 7879);
  if (in.may_replace) settings.rule = on_divergence::replace;
  node_events events;
  events.warning = [&in, number](const std::string& text) {
    sim::simulation::require(
        !text.starts_with("changes are refused") || !is_well(in.stores[number]->clients().health()),
        "a leader that rejects changes reports that it is healthy");
    const bool keeps_all = in.stores[number] && in.options.snapshots.keep_log_bytes == UINT64_MAX;
    sim::simulation::require(!keeps_all || in.stores[number]->replication().log().base().index == 0,
                             "a node has replaced a log that it was told to keep by a snapshot");
  };
  const auto kept = on.on().storage.bytes("/data/snapshot", sim::view::cached);
  node self(on, std::move(settings), events);
  co_await self.open();
  if (const auto snapshot = kept ? read_snapshot_summary(*kept) : std::nullopt; snapshot && in.restores == 0) {
    sim::simulation::require(self.data().at().index >= snapshot->at.index, "a snapshot was forgotten");
  }
  if (number == 0) note_start(self, in);
  in.opened(number, self.data().at());
  in.kept_entries[number] = self.data().data().counts().entries;
  const shown seen(in, number, self);
  first_failure failure;
  if (number != 0 || in.epochs.last >= in.epochs.least) co_await failure.of(self.run());
  co_await failure.of(self.close());
  failure.rethrow();
}

awaitable<void> serve(sim::env& on, city& in, std::size_t number) {
  error_code ec;
  on.create_directory("/data", ec);
  if (ec) throw system_error(ec, "/data");
  co_await sync_names(on, "/");
  do {
    co_await serve_once(on, in, number);
  } while (number == 0);
}

// --- clients

struct session {
  std::uint64_t client = 0;
  std::uint64_t id = 0;  // per incarnation: a crashed client forgets its reads
  position seen;         // the minimum position for reads from replicas
};

awaitable<void> read_something(sim::env&, city& in, peer_type& from, session& mine, const std::string& key,
                               bool at_leader) {
  const auto op = at_leader ? std::optional(in.history.get(mine.id, key, in.now())) : std::nullopt;
  get_request request;
  request.key = key;
  if (!at_leader) request.min_position = mine.seen;
  const byte_buffer bytes = flat_bytes(request);
  byte_buffer result;
  const rpc_status status = co_await from.call(get_method, bytes.view(), result, 2s);
  const position& wanted = request.min_position;
  if (!status.ok()) {
    if (op) in.history.failed(*op, in.now());
    if (status.remote_code() != refused_lost) co_return;
    // A replica on the lost history treats new records of lower epochs as older than its own.
    sim::simulation::require(!in.knows(wanted) || wanted.epoch <= in.epochs.lost,
                             "a replica reports a record as lost although the leader has it");
    mine.id = ++in.conversations;
    mine.seen = position();
    co_return;
  }
  const auto reply = from_flat<get_reply>(result.view());
  sim::simulation::require(reply.has_value(), "a read got a malformed response");
  const value_id value = reply->is_found ? value_of(reply->value) : sim::check::absent;
  ++in.answers[mine.client];
  if (op) {
    in.history.read(*op, value, in.now(), 0);
    co_return;
  }
  if (in.knows(reply->at)) {
    if (in.knows(wanted)) {
      must(in.sessions.read(mine.id, key, wanted.index, reply->at.index, value, in.now()));
    } else if (in.options.snapshots.snapshot_after_records == 0) {
      // A replica with an uncompacted log can detect the loss.
      throw sim::requirement_failed("a read that asked for a lost record was answered from a history without it");
    }
  }
  if (reply->at.index > mine.seen.index) mine.seen = in.remembered[mine.client] = reply->at;
}

awaitable<void> change_something(sim::env& on, city& in, peer_type& leader, session& mine, const std::string& key) {
  const bool erases = on.random() % 8 == 0;
  const value_id value = ++in.values;
  const std::string text = std::to_string(value) + std::string(on.random() % in.load.value_bytes, '.');
  const auto op = erases ? in.history.erase(mine.id, key, in.now()) : in.history.put(mine.id, key, value, in.now());
  change_request request;
  request.key = key;
  if (!erases) request.value = text;
  const byte_buffer bytes = flat_bytes(request);
  byte_buffer result;
  const rpc_status status = co_await leader.call(erases ? del_method : put_method, bytes.view(), result, 2s);
  if (status.ok()) {
    const auto reply = from_flat<change_reply>(result.view());
    sim::simulation::require(reply.has_value(), "a change got a malformed response");
    in.history.done(op, in.now(), 0);
    must(in.oracle->must_hold(reply->at));
    sim::simulation::require(in.has(reply->at) && reply->batch == in.records[reply->at.index - 1].batches,
                             "a change was answered before it was applied");
    mine.seen = in.remembered[mine.client] = reply->at;
    in.sessions.wrote(mine.id, reply->at.index);
    ++in.answers[mine.client];
    if (on.random() % 2 == 0) co_await read_something(on, in, leader, mine, key, true);
  } else if (!status.outcome_unknown() && status.code() != errc::timed_out && status.remote_code() != refused_storage) {
    in.history.failed(op, in.now());
  }
}

awaitable<void> converse(sim::env& on, city& in, peer_type& with, session& mine, bool at_leader, std::uint64_t turns) {
  while (turns-- != 0) {
    const std::string key = "key" + std::to_string(on.random() % in.load.keys);
    const std::uint64_t answered = in.answers[mine.client];
    if (at_leader && on.random() % 3 != 0)
      co_await change_something(on, in, with, mine, key);
    else
      co_await read_something(on, in, with, mine, key, at_leader);
    if (in.answers[mine.client] == answered) co_return;  // try another node
    co_await sleep_for(
        on, duration(static_cast<std::int64_t>(on.random() % static_cast<std::uint64_t>(in.load.slow.count()))));
  }
}

// Connects to the leader or a replica and sends some requests.
awaitable<void> visit(sim::env& on, city& in, session& mine) {
  const std::size_t where = on.random() % 3 != 0 ? 0 : on.random() % in.stores.size();
  const std::string host = where == 0 ? "leader" : "replica" + std::to_string(where);
  sim::env::stream stream = co_await on.connect(address(host, 7878), 2s);
  channel_options options;
  options.cluster = cluster_name;
  options.purpose = client_purpose;
  basic_channel<sim::env> connection(on, std::move(stream), options);
  (void)co_await connection.handshake();
  const rpc_service nothing_served;
  peer_type peer(std::move(connection), nothing_served);
  task_group running(on.get_executor());
  running.spawn(peer.run());
  std::exception_ptr failure;
  try {
    co_await converse(on, in, peer, mine, where == 0, 1 + on.random() % 50);
  } catch (...) {
    failure = std::current_exception();  // rethrown when the connection is closed
  }
  peer.abort();
  try {
    co_await running.join();
  } catch (const system_error&) {
    // The connection was aborted, so an error is expected.
  }
  if (failure) std::rethrow_exception(failure);
}

awaitable<void> ask_forever(sim::env& on, city& in, std::uint64_t id) {
  session mine;
  mine.client = id;
  mine.id = ++in.conversations;
  if (on.random() % 2 == 0) mine.seen = in.remembered[id];
  for (;;) {
    if (in.restores != 0 && on.random() % 4 == 0) {  // as a client that was away since then
      mine.id = ++in.conversations;
      mine.seen = in.last_before_restore;
    }
    try {
      co_await visit(on, in, mine);
    } catch (const system_error&) {
      // The connection failed; retry.
    }
    co_await sleep_for(on, std::chrono::milliseconds(10 + on.random() % 200));
  }
}

// --- the scenario

void look_now_and_then(city& in) {
  in.run.in().at(in.run.in().elapsed() + 50ms, [&in] {
    in.look();
    look_now_and_then(in);
  });
}

void crash_clients(city& in) {
  const auto& nodes = in.run.in().nodes();
  for (std::size_t i = in.stores.size(); i < nodes.size(); ++i) nodes[i]->crash();
}

// Restarts the replicas with permission to adopt the leader's history.
void allow_replacing(city& in) {
  in.may_replace = true;
  const auto& nodes = in.run.in().nodes();
  for (std::size_t i = 1; i < in.stores.size(); ++i) {
    if (!nodes[i]->running()) continue;
    nodes[i]->crash();
    nodes[i]->start();
  }
}

// Gives the leader an empty disk, as a mistyped path would. The replicas restart with their data.
void lose_the_disk(city& in, sim::random_stream& random) {
  sim::world& world = in.run.in();
  const auto lost_at = std::chrono::milliseconds(5'000 + random.below(30'000));
  const auto allowed_at = lost_at + std::chrono::milliseconds(2'000 + random.below(8'000));
  world.at(lost_at, [&in, &world] {
    for (std::size_t i = 0; i < in.stores.size(); ++i) world.nodes()[i]->crash();
    crash_clients(in);
    world.nodes()[0]->storage = sim::disk();
    in.restored({});
    in.leader_is_foreign = true;
    for (const auto& each : world.nodes()) {
      if (!each->running()) each->start();
    }
  });
  world.at(allowed_at, [&in] { allow_replacing(in); });
}

// Copies the leader's files and restores the copy some time later.
void restore_a_copy(city& in, sim::random_stream& random) {
  sim::world& world = in.run.in();
  const auto copied_at = std::chrono::milliseconds(random.below(30'000));
  const auto restored_at = copied_at + std::chrono::milliseconds(random.below(15'000));
  const bool knows_epoch = random.chance(0.5);
  world.at(copied_at, [&in, &world, restored_at, knows_epoch] {
    const auto copy = std::make_shared<sim::disk>(world.nodes()[0]->storage.process_crash());
    copy->settle();
    copy->set_capacity(std::numeric_limits<std::uint64_t>::max());  // it may be full just now
    world.at(restored_at, [&in, &world, copy, kept = in.records, knows_epoch]() mutable {
      sim::node& leader = *world.nodes()[0];
      leader.crash();
      crash_clients(in);
      leader.storage = *copy;
      in.restored(std::move(kept));
      if (knows_epoch) in.epochs.least = in.epochs.highest + 1;
      for (const auto& each : world.nodes()) {
        if (!each->running()) each->start();
      }
    });
  });
}

// The order of the steps that install a snapshot matters, so some replicas crash during them.
void die_at_snapshots(city& in, sim::node& replica) {
  const auto random = std::make_shared<sim::random_stream>(in.run.random("snapshots of " + replica.name));
  replica.storage.on_operation([&in, &replica, random](const sim::op& asked) {
    if (asked.kind != sim::op_kind::rename || asked.to != "/data/snapshot" || !random->chance(0.4)) return;
    sim::world& world = in.run.in();
    const auto dies_at = world.elapsed() + std::chrono::microseconds(random->below(3000));
    world.at(dies_at, [&in, &replica] {
      if (in.chaotic) replica.crash();
    });
    world.at(dies_at + 100ms, [&in, &replica] {
      if (in.chaotic && !replica.running() && replica.powered) replica.start();
    });
  });
}

// A node may stop only because of an error from its own disk.
void must_be_the_disk(sim::node& ended) {
  sim::simulation::require(ended.failure() != nullptr, ended.name + " ended for no reason");
  try {
    std::rethrow_exception(ended.failure());
  } catch (const system_error& error) {
    const error_code ec = error.code();
    const bool refused = ec == std::errc::io_error || ec == std::errc::no_space_on_device || ec == errc::log_failed;
    sim::simulation::require(refused, ended.name + " ended, and not because of its disk: " + error.what());
    const std::string why = error.what();
    const bool was_snapshot = why.starts_with("/data/snapshot") || why.starts_with("cannot write /data/snapshot");
    sim::simulation::require(!was_snapshot, ended.name + " ended because a snapshot could not be written: " + why);
  }
}

[[nodiscard]] bool converged(const city& in, const std::vector<sim::node*>& among) {
  const auto is_caught_up = [&in](const sim::node* each) {
    node* const store = each->index < in.stores.size() ? in.stores[each->index] : in.stores[0];
    return store && in.stores[0] && store->data().at() == in.stores[0]->data().at();
  };
  return std::all_of(among.begin(), among.end(), is_caught_up);
}

// Requires that clients are served and replicas catch up.
void require_progress(city& in, const std::vector<sim::node*>& among, const std::string& when) {
  const std::vector<std::uint64_t> before = in.answers;
  const auto all_served = [&] {
    for (std::size_t i = 0; i < before.size(); ++i) {
      if (in.answers[i] < before[i] + 3) return false;
    }
    return true;
  };
  sim::simulation::require(in.run.in().run_until(all_served, 60s), "a client was not served for 60 s " + when);
  crash_clients(in);
  sim::simulation::require(in.run.in().run_until([&] { return converged(in, among); }, 60s),
                           "a replica did not catch up in 60 s " + when);
  in.look();
}

void draw_options(sim::simulation& of, city& in, sim::random_stream& random) {
  in.options.directory = "/data";
  in.options.log = drawn_log_options(of.random("log options"));
  in.options.snapshots.snapshot_after_records = random.chance(0.3) ? 0 : 10 + random.below(200);
  if (in.options.snapshots.snapshot_after_records == 0) in.options.snapshots.snapshot_after_bytes = UINT64_MAX;
  in.options.snapshots.keep_log_bytes = std::array<std::uint64_t, 3>{UINT64_MAX, 1, 16 << 10}[random.below(3)];
  in.options.snapshots.piece_bytes = std::size_t{16} << of.random("pieces").below(10);
  in.load.keys = 1 + random.below(6);
  in.load.value_bytes = std::size_t{20} << random.below(8);
  in.load.slow = std::chrono::milliseconds(20 + random.below(400));
}

void add_nodes(sim::simulation& of, city& in, std::size_t replicas, std::size_t clients) {
  in.stores.resize(1 + replicas);
  in.went_along.resize(1 + replicas);
  in.kept_entries.resize(1 + replicas);
  in.answers.resize(clients);
  in.remembered.resize(clients);
  sim::node& leader = of.in().add_node("leader");
  in.leader_disk.emplace(leader.storage);
  in.oracle.emplace(*in.leader_disk, "/data/log");
  of.run(leader, [&in](sim::env& on) { return serve(on, in, 0); });
  for (std::size_t i = 1; i <= replicas; ++i) {
    die_at_snapshots(in, of.add("replica" + std::to_string(i), [&in, i](sim::env& on) { return serve(on, in, i); }));
  }
  for (std::uint64_t i = 0; i < clients; ++i) {
    of.add("client" + std::to_string(i + 1), [&in, i](sim::env& on) { return ask_forever(on, in, i); });
  }
}

void run(sim::simulation& of) {
  // Outlives the nodes, whose programs use it until they are destroyed.
  const auto in_owner = std::make_shared<city>(of);
  city& in = *in_owner;
  of.keep(in_owner);
  sim::random_stream random = of.random("city");
  draw_options(of, in, random);
  const std::size_t replicas = 1 + random.below(3), clients = 1 + random.below(3);
  add_nodes(of, in, replicas, clients);
  of.on_end = &must_be_the_disk;
  look_now_and_then(in);
  for (std::uint64_t copies = random.chance(0.6) ? 0 : 1 + random.below(2); copies != 0; --copies) {
    restore_a_copy(in, random);
  }
  sim::random_stream mistakes = of.random("mistakes");
  if (mistakes.chance(0.2)) lose_the_disk(in, mistakes);

  sim::fault_plan_options faults;
  faults.lasts = 45s;
  of.chaos(faults);
  in.chaotic = false;
  // Some replicas stay down. The leader and its clients must work without them.
  std::vector<sim::node*> survivors, all_nodes;
  for (const auto& each : of.in().nodes()) {
    const bool is_replica = each->index != 0 && each->index <= replicas;
    all_nodes.push_back(each.get());
    if (!is_replica || random.chance(0.5)) survivors.push_back(each.get());
  }
  in.epochs.least = in.epochs.highest + 1;
  of.in().nodes()[0]->crash();  // so that replicas follow the leader, whatever copy it has
  if (in.restores != 0) allow_replacing(in);
  of.calm(survivors);
  require_progress(in, survivors, "after the faults, without the nodes that were kept down");
  of.calm();
  require_progress(in, all_nodes, "after all faults");
  must(in.sessions.finished());
  must(sim::check::check_linearizable(in.history).broken());
}

}  // namespace cityhall_scenario

sim::scenario city_hall() {
  return {"cityhall", "CityHall's leader, replicas and clients, through every fault", &cityhall_scenario::run};
}

}  // namespace lockstep::scenarios
