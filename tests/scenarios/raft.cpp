// A complete Raft group under every fault: nodes with logs, snapshots and connections, clients with sessions, and an
// operator that changes the members and transfers leadership.
#include "raft_members.hpp"
#include "raft_slips.hpp"

namespace lockstep::scenarios {
namespace raft_scenario {

// --- clients

struct client {
  std::uint64_t number = 0;
  std::uint64_t conversation = 0;  // the session's client id in the history
  session_id session = 0;
  std::uint64_t sequence = 0;
};

awaitable<rpc_status> ask_once(sim::env& on, node_id target, std::uint32_t method, bytes_view arguments,
                               byte_buffer& result) {
  const address there("n" + std::to_string(target), 7000);
  sim::env::stream stream = co_await on.connect(there, 500ms);
  channel_options options;
  options.cluster = cluster_name;
  options.purpose = client_purpose;
  basic_channel<sim::env> channel(on, std::move(stream), options);
  (void)co_await channel.handshake();
  const rpc_service nothing_served;
  peer_type peer(std::move(channel), nothing_served);
  task_group running(on.get_executor());
  running.spawn(peer.run());
  const rpc_status status = co_await peer.call(method, arguments, result, 2s);
  peer.abort();
  try {
    co_await running.join();
  } catch (const system_error&) {
    // The connection was aborted, so an error is expected.
  }
  co_return status;
}

// Asks the latest known leader, or sometimes a random node. Returns false if no attempt succeeded.
awaitable<bool> ask(sim::env& on, model& in, std::uint32_t method, bytes_view arguments, byte_buffer& result,
                    std::size_t tries) {
  for (; tries != 0; --tries) {
    node_id target = 1 + on.random() % in.nodes;
    const bool at_random = on.random() % 4 == 0;
    if (!at_random && !in.observed.leaders.empty()) target = in.observed.leaders.rbegin()->second;
    try {
      result.clear();
      const rpc_status status = co_await ask_once(on, target, method, arguments, result);
      if (status.ok()) co_return true;
    } catch (const system_error&) {
      // The connection failed; retry.
    }
    co_await sleep_for(on, std::chrono::milliseconds(5 + on.random() % 100));
  }
  co_return false;
}

awaitable<bool> begin_session(sim::env& on, model& in, client& mine) {
  open_session open;
  open.limits.max_response_bytes = 20'000;  // more than any value
  byte_buffer request, result;
  encode_session_request(request, open);
  const bool answered = co_await ask(on, in, propose_method, request.view(), result, 20);
  if (!answered) co_return false;
  const auto response = decode_session_response(result.view());
  sim::simulation::require(response && response->status == session_status::done, "a session was not opened");
  mine.session = *decode_opened_session(*response);
  mine.sequence = 0;
  mine.conversation = ++in.conversations;
  co_return true;
}

// Sends a command and retries until it is answered. Returns whether the session is still usable.
awaitable<bool> change(sim::env& on, model& in, client& mine) {
  const std::string key = "key" + std::to_string(on.random() % in.keys);
  const std::uint64_t kind = on.random() % 4;
  const value_id value = ++in.values;
  const value_id expected = value > 1 ? 1 + on.random() % (value - 1) : sim::check::absent;
  const std::string text = in.text_of(value), old = in.text_of(expected);
  kv::command command;
  command.key = key;
  std::size_t op = 0;
  if (kind == 0) {
    command.op = kv::operation::del;
    op = in.history.erase(mine.conversation, key, in.now());
  } else if (kind == 1) {
    command.op = kv::operation::cas;
    command.value = text;
    if (expected != sim::check::absent) command.expected = old;
    op = in.history.compare_swap(mine.conversation, key, expected, value, in.now());
  } else {
    command.op = kv::operation::put;
    command.value = text;
    op = in.history.put(mine.conversation, key, value, in.now());
  }
  byte_buffer payload, request, result;
  kv::encode(payload, command);
  session_command wrapped;
  wrapped.session = mine.session;
  wrapped.sequence = ++mine.sequence;
  wrapped.acknowledged = mine.sequence - 1;
  wrapped.payload = payload.view();
  encode_session_request(request, wrapped);
  const bool answered = co_await ask(on, in, propose_method, request.view(), result, 30);
  if (!answered) co_return false;
  const auto response = decode_session_response(result.view());
  sim::simulation::require(response.has_value(), "a command got a malformed response");
  if (response->status == session_status::unknown_session) co_return false;  // it may have been applied before
  sim::simulation::require(response->status == session_status::done, "a command was not taken");
  field_reader fields(response->body);
  const auto is = static_cast<kv::outcome>(fields.number<std::uint8_t>());
  if (kind == 1)
    in.history.swapped(op, is == kv::outcome::ok, in.now());
  else
    in.history.done(op, in.now());
  ++in.answers[mine.number];
  co_return true;
}

awaitable<void> look_up(sim::env& on, model& in, client& mine) {
  const std::string key = "key" + std::to_string(on.random() % in.keys);
  const auto op = in.history.get(mine.conversation, key, in.now());
  byte_buffer result;
  const bool answered = co_await ask(on, in, read_method, as_bytes(key), result, 10);
  if (!answered) co_return;
  in.history.read(op, result.empty() ? sim::check::absent : value_of(as_text(result.view())), in.now());
  ++in.answers[mine.number];
}

awaitable<void> ask_forever(sim::env& on, model& in, std::uint64_t number) {
  client mine;
  mine.number = number;
  for (;;) {
    const bool opened = co_await begin_session(on, in, mine);
    if (!opened) continue;
    for (bool goes_on = true; goes_on && on.random() % 50 != 0;) {
      if (on.random() % 2 == 0)
        goes_on = co_await change(on, in, mine);
      else
        co_await look_up(on, in, mine);
      const auto slow = static_cast<std::uint64_t>(in.slow.count());
      co_await sleep_for(on, duration(static_cast<std::int64_t>(on.random() % slow)));
    }
  }
}

// --- changes

void draw_change(model& in, const configuration& now, sim::env& on, change_list& list) {
  raft::change one;
  one.node = 1 + on.random() % in.nodes;
  one.address = address_of(one.node);
  const bool is_voter = now.voters.contains(one.node);
  if (now.is_member(one.node) && (is_voter || on.random() % 3 == 0))
    one.type = change_type::remove;
  else if (one.node == in.witness)
    one.type = change_type::add_witness;
  else if (now.is_member(one.node) || on.random() % 2 == 0)
    one.type = change_type::add_voter;
  else
    one.type = change_type::add_learner;
  list.changes.push_back(std::move(one));
}

// A group that began with three voters or more keeps at least three, so that one of them can fail.
bool is_fine(const model& in, const configuration& now, const change_list& list) {
  const change_result after = raft::apply(now, list);
  return after && after.config.voters.incoming.size() >= std::min<std::size_t>(in.members, 3);
}

awaitable<void> change_something(sim::env& on, model& in) {
  const configuration now = in.now_members();
  byte_buffer request, result;
  if (on.random() % 4 == 0) {
    store_le<node_id>(request.extend(sizeof(node_id)), 1 + on.random() % in.nodes);
    (void)co_await ask(on, in, transfer_method, request.view(), result, 2);
    co_return;
  }
  change_list list;
  if (now == configuration()) co_return;
  if (!now.is_joint()) {
    for (std::uint64_t count = 1 + on.random() % 2; count != 0; --count) draw_change(in, now, on, list);
    list.how = needed_transition(now, list.changes);
    const std::uint64_t other = on.random() % 6;
    if (other == 0) list.how = transition::joint_explicit;
    if (other == 1) list.how = transition::joint_auto_leave;
    if (!is_fine(in, now, list)) co_return;
  }
  encode_changes(request, list);
  (void)co_await ask(on, in, change_method, request.view(), result, 3);
}

awaitable<void> administer(sim::env& on, model& in) {
  for (;;) {
    co_await sleep_for(on, std::chrono::milliseconds(200 + on.random() % 3000));
    if (in.changes) co_await change_something(on, in);
  }
}

// --- the scenario

// Where the records up to `last` end in a segment file.
std::uint64_t end_of_records(bytes_view segment, index_t last) {
  std::uint64_t end = log_format::segment_header_bytes;
  while (end + log_format::record_header_bytes <= segment.size()) {
    const auto header = log_codec::decode_header(segment.data() + end);
    if (!header || header->index > last) break;
    end += header->total_bytes();
    if (header->index == last) break;
  }
  return end;
}

// Cuts the power and damages the last segment, within the records that the newest snapshot covers: it flips a bit, or
// zeroes the segment from the last of them on, as a torn write might. Returns false if the segment has no such record.
bool damage_below_snapshot(model& in, node_id id, sim::random_stream& random) {
  sim::node& target = *in.run.in().nodes()[id - 1];
  const member* const process = in.live[id - 1];
  std::vector<std::string> files = target.storage.files();
  std::erase_if(files, [](const std::string& path) { return !path.ends_with(".seg"); });
  if (!process || files.empty()) return false;
  const index_t covered = process->node->snapshot_index();
  const std::uint64_t end = end_of_records(*target.storage.bytes(files.back()), covered);
  const bool is_in_file = files.back() <= file_paths::join("/data/log", log_files::segment_name(covered));
  if (!is_in_file || process->node->log().acked().index < covered) return false;  // a recycled file has old records
  const bool flips = random.chance(0.3);
  in.held_by_damaged = process->node->log().acked().index;
  in.provable_by_damaged = flips ? in.held_by_damaged : covered;
  target.lose_power(sim::power_cut::seeded(random()));
  if (flips) {
    target.storage.flip_bit(files.back(), random.between(log_format::segment_header_bytes, end - 1));
  } else {
    std::vector<std::byte> bytes = *target.storage.bytes(files.back());
    std::ranges::fill(mutable_bytes(bytes).subspan(end_of_records(bytes, covered - 1)), std::byte{0});
    target.storage.replace(files.back(), bytes);
  }
  in.damaged = id;
  target.start();
  return true;
}

// Waits for a snapshot after `old` and a record after that. A second later the log has synced its watermark by itself.
void damage_after_snapshot(model& in, node_id id, index_t old, duration until, sim::random_stream random) {
  const member* const process = in.live[id - 1];
  const index_t covered = process ? process->node->snapshot_index() : 0;
  const bool is_fresh = covered > old && process->node->log().acked().index > covered;
  const duration next = in.run.in().elapsed() + 5ms;
  if ((is_fresh || next >= until) && damage_below_snapshot(in, id, random)) return;
  if (next >= until) return;
  in.run.in().at(next, [&in, id, old, until, random] { damage_after_snapshot(in, id, old, until, random); });
}

// Crashes a node and damages one of its files. After a process crash the watermark covers all acknowledged records, so
// the log can detect the loss. After a power loss it is only certain to cover the newest snapshot.
void damage(model& in, node_id id, sim::random_stream random) {
  sim::node& target = *in.run.in().nodes()[id - 1];
  std::vector<std::string> files = target.storage.files();
  std::erase_if(files, [&](const std::string& path) {
    return target.storage.bytes(path)->empty() || !(path.ends_with(".seg") || path.ends_with(".snap"));
  });
  if (!target.running() || files.empty()) return;
  if (const member* const process = in.live[id - 1];
      process && process->node->snapshot_index() != 0 && random.chance(0.5))
    return damage_after_snapshot(in, id, process->node->snapshot_index(), in.run.in().elapsed() + 5s, random);
  target.crash();
  in.damaged = id;
  const std::string path = files[random.below(files.size())];
  const std::vector<std::byte> bytes = *target.storage.bytes(path);
  if (random.chance(0.3))
    target.storage.replace(path, bytes_view(bytes).first(random.below(bytes.size())));
  else
    (void)target.storage.rot(path, random);
  target.start();
}

void tell_states(model& in) {
  for (const member* const each : in.live) {
    if (!each) continue;
    const node_status now = each->node->status();
    std::string text = "node " + std::to_string(now.core.id) + " has term " + std::to_string(now.core.term) +
                       ", record " + std::to_string(now.core.last) + ", voters";
    now.core.members.voters.for_each([&](node_id id) { text += " " + std::to_string(id); });
    in.run.tell(text + "; " + (now.not_ready.empty() ? "ready" : now.not_ready));
  }
}

void served_again(model& in, const std::string& when) {
  const std::vector<std::uint64_t> before = in.answers;
  const auto all_served = [&] {
    for (std::size_t i = 0; i < before.size(); ++i) {
      if (in.answers[i] < before[i] + 3) return false;
    }
    return true;
  };
  if (!in.run.in().run_until(all_served, 60s)) tell_states(in);
  sim::simulation::require(all_served(), "a client was not served for 60 s " + when);
}

void all_catch_up(model& in) {
  in.look();
  const index_t wanted = in.applied.size();
  std::string lacking;
  const auto caught_up = [&] {
    const configuration members = in.now_members();
    lacking = members == configuration() ? "there is no leader" : "";
    members.for_each_member([&](node_id id) {
      const index_t has = in.live[id - 1] ? in.live[id - 1]->node->applied() : 0;
      if (has < wanted) lacking += "node " + std::to_string(id) + " has " + std::to_string(has) + ", ";
    });
    return lacking.empty();
  };
  const bool all = in.run.in().run_until(caught_up, 60s);
  sim::simulation::require(
      all, "not every member has caught up with record " + std::to_string(wanted) + " within 60 s: " + lacking);
}

// A voter that was added empty, or again after its removal, waits for a leader.
bool is_known_to_vote(const model& in, node_id id) {
  const sim::disk& files = in.run.in().nodes()[id - 1]->storage;
  const member* const process = in.live[id - 1];
  return process && process->node->core().term() != 0 && !files.exists("/data/unfilled") &&
         !files.exists("/data/removed");
}

// Draws survivors that form a quorum in every configuration that may still take effect. A group with witnesses keeps
// all its full voters, because the remaining ones might lack records that a witness has.
std::vector<sim::node*> draw_survivors(model& in, sim::random_stream& random) {
  in.look();
  std::set<node_id> failed;
  const auto survives = [&](node_id id) -> std::optional<bool> {
    return !failed.contains(id) && id != in.damaged && is_known_to_vote(in, id);
  };
  for (node_id id = 1; id <= in.nodes; ++id) {
    if (!random.chance(0.5) && id != in.damaged) continue;
    failed.insert(id);
    const auto goes_on = [&](const placed_configuration& each) {
      const configuration& config = each.config;
      return config.voters.vote(survives) == vote_result::won &&
             (config.witnesses.empty() || !config.voters.contains(id) || config.witnesses.contains(id));
    };
    const bool go_on =
        goes_on(in.observed.in_force) && std::all_of(in.observed.may_come.begin(), in.observed.may_come.end(), goes_on);
    if (!go_on) failed.erase(id);
  }
  std::vector<sim::node*> survivors;
  for (const auto& each : in.run.in().nodes()) {
    if (!failed.contains(each->index + 1)) survivors.push_back(each.get());
  }
  return survivors;
}

void draw_options(model& in, sim::random_stream random) {
  in.members = std::array<std::size_t, 6>{3, 3, 3, 5, 7, 1}[random.below(6)];
  const bool spares = random.chance(0.6);
  in.nodes = in.members + (spares ? 1 + random.below(2) : 0);
  if (spares && random.chance(0.4)) in.witness = in.nodes;
  in.changes = spares || random.chance(0.3);
  in.keys = 1 + random.below(5);
  in.filler = random.chance(0.3) ? 10'000 : 1;
  in.slow = std::chrono::milliseconds(10 + random.below(300));
  in.options.log = drawn_log_options(in.run.random("log options"));
  in.options.snapshot_after_bytes = random.chance(0.3) ? 0 : std::uint64_t{500} << random.below(6);
  in.options.keep_log_bytes = random.below(2) * (std::uint64_t{8} << 10);
  in.options.snapshots.block_bytes = std::uint32_t{256} << random.below(9);
  in.options.max_batch_bytes = std::size_t{1} << (8 + random.below(10));
  core_options& core = in.options.core;
  core.election_timeout = std::chrono::milliseconds(300 + random.below(1000));
  core.heartbeat_interval = core.election_timeout / 10;
  core.disk_stall_timeout = core.election_timeout * (1 + random.below(10));
  core.in_flight.messages = 1 + random.below(8);
  if (random.chance(0.4)) core.lease_drift = 0.05;                                      // as much as clocks drift here
  if (!in.changes && random.chance(0.4)) in.firewalled = 1 + random.below(in.members);  // a new node knows no addresses
  if (random.chance(in.firewalled != 0 ? 0.7 : 0.2)) core.quiesce_after = core.election_timeout;
  if (random.chance(0.2)) core.max_uncommitted_bytes = 2000;
  in.options.scrub_pause = std::chrono::milliseconds(10 << in.run.random("scrub").below(12));
  in.eager_snapshots = in.options.snapshot_after_bytes != 0 && random.chance(0.3);
}

void plan_disk_faults(sim::simulation& of, model& in, sim::random_stream& random) {
  if (in.members >= 3 && in.witness == 0 && in.firewalled == 0 && random.chance(0.3)) {
    const node_id victim = 1 + random.below(in.members);
    const auto when = std::chrono::milliseconds(5000 + random.below(35'000));
    of.in().at(when, [&in, victim, dice = of.random("damage")] { damage(in, victim, dice); });
  }
  if (random.chance(0.3)) {  // random faults rarely hit a snapshot's sync
    const node_id victim = 1 + random.below(in.nodes);
    of.in().at(std::chrono::milliseconds(random.below(45'000)), [&of, victim] {
      sim::fault failing;
      failing.kinds = {sim::op_kind::datasync};
      failing.path_contains = "/snapshots/";
      of.in().nodes()[victim - 1]->storage.inject(failing);
    });
  }
}

void add_nodes(model& in, std::size_t clients) {
  sim::simulation& of = in.run;
  of.on_end = [&in](sim::node& ended) { may_end(in, ended); };
  in.live.resize(in.nodes);
  in.answers.resize(clients);
  for (node_id id = 1; id <= in.nodes; ++id) {
    sim::node& made = of.add("n" + std::to_string(id), [&in, id](sim::env& on) { return live(on, in, id); });
    in.disks.emplace_back(made.storage);
  }
  for (sim::durable_view& each : in.disks) {
    in.oracles.push_back(std::make_unique<sim::check::durability_oracle<sim::durable_view>>(each, "/data/log"));
  }
  for (std::size_t i = 0; i < clients; ++i) {
    of.add("client" + std::to_string(i + 1), [&in, i](sim::env& on) { return ask_forever(on, in, i); });
  }
  of.add("operator", [&in](sim::env& on) { return administer(on, in); });
  in.keep_looking();
}

void run(sim::simulation& of) {
  if (of.random("operator").chance(0.15)) return run_raft_slip(of);
  const auto in_owner = std::make_shared<model>(of);
  model& in = *in_owner;
  of.keep(in_owner);
  draw_options(in, of.random("group"));
  sim::random_stream random = of.random("clients");
  add_nodes(in, 1 + random.below(4));
  plan_disk_faults(of, in, random);
  sim::fault_plan_options faults;
  faults.lasts = 45s;
  of.chaos(faults);
  in.changes = false;
  of.calm(draw_survivors(in, random));
  served_again(in, "after the faults, by a quorum");
  of.calm();
  served_again(in, "after all faults");
  all_catch_up(in);
  sim::simulation::require(sim::check::check_linearizable(in.history).broken());
}

}  // namespace raft_scenario

sim::scenario raft_group() {
  return {"raft", "Raft nodes, with snapshots, and clients with sessions, through every fault", &raft_scenario::run};
}

}  // namespace lockstep::scenarios
