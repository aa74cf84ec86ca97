#include "raft_replication/replica.hpp"

#include "common/exit_codes.hpp"
#include "common/logging.hpp"
#include "common/output.hpp"
#include "raft_replication/tables.hpp"
#include "raft_replication/topology.hpp"

#include <lockstep/async/first_failure.hpp>

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;

namespace {

/// The number of commands that the node's session may have in flight.
constexpr std::uint32_t session_window = 1024;

/// Connections reserved for members, which open two each.
constexpr std::size_t kept_for_members = 64;

raft::node_options node_options_of(const replica_options& with) {
  raft::node_options node;
  node.core.id = with.id;
  node.core.election_timeout = with.election_timeout;
  node.core.heartbeat_interval = with.heartbeat_interval;
  node.cluster = with.cluster;
  node.directory = with.data_dir;
  node.members = with.peers;
  node.log.sync = with.sync;
  node.log.segment_bytes = with.segment_bytes;
  node.snapshot_after_bytes = with.snapshot_after_bytes;
  node.keep_log_bytes = with.keep_log_bytes;
  node.on_damage = examples::warn_of_damage;
  return node;
}

std::string members_text(const raft::configuration& members) {
  std::string voters;
  for (const node_id id : members.voters.incoming) voters += " " + std::to_string(id);
  std::string learners;
  for (const node_id id : members.learners) learners += " " + std::to_string(id);
  return "members: voters" + voters + (learners.empty() ? "" : ", learners" + learners);
}

}  // namespace

replica::replica(real::env& env, replica_options options, event_handler on_event)
    : env_(env),
      options_(std::move(options)),
      on_event_(std::move(on_event)),
      began_(env.now()),
      gate_(env.get_executor()) {}

awaitable<std::unique_ptr<replica>> replica::open(real::env& env, replica_options options, event_handler on_event) {
  std::unique_ptr<replica> made(new replica(env, std::move(options), std::move(on_event)));
  replica& self = *made;
  const replica_options& with = self.options_;
  std::error_code refused;
  real::acceptor acceptor = env.listen(with.listen, refused);
  if (refused) throw examples::cannot_listen(with.listen.to_string(), refused);

  const raft::node_options node = node_options_of(with);
  raft::member_options joining;
  joining.session.window = session_window;
  joining.clients.drain_timeout = 1s;
  self.member_ = co_await member_type::open(env, node, self.store_, joining);
  if (have_all_moved(with.peers, self.member_->node().core().members().addresses)) {
    self.log_event("every node of the group has a new address, as --peer says");
    std::map<node_id, std::string> moved;
    for (const auto& [id, before] : self.member_->node().core().members().addresses) moved[id] = with.peers.at(id);
    co_await self.member_->close();
    self.member_.reset();
    co_await raft::move_members(env, with.data_dir, moved);
    self.member_ = co_await member_type::open(env, node, self.store_, joining);
    self.node_ = &self.member_->node();
  } else {
    self.node_ = &self.member_->node();
    self.compare_peers();
  }

  self.start_server(std::move(acceptor));
  co_return made;
}

void replica::start_server(real::acceptor acceptor) {
  member_->service()
      .on(ask_method, [this](const rpc_request& in, rpc_reply& out) { return answer_ask(in, out); })
      .on_stream(watch_method, [this](const rpc_request& in, rpc_item_writer& out) { return answer_watch(in, out); })
      .on_stream(list_method, [this](const rpc_request& in, rpc_item_writer& out) { return answer_list(in, out); });
  server_options serving;
  serving.channel = member_->hello();
  serving.channel.admit = [this, also = serving.channel.admit](const peer_info& peer) {
    std::optional<refusal> refused = also(peer);
    return refused ? refused : admit(peer);
  };
  serving.max_connections = options_.max_clients + kept_for_members;
  serving.drain_timeout = 1s;
  serving.on_event = [this](const server_event& event) { on_server_event(event); };
  server_ = std::make_unique<server>(env_, std::move(acceptor), std::move(serving));
  member_->serve_on(*server_);
}

// The group's configuration overrides --peer; a difference is only logged.
void replica::compare_peers() {
  const std::map<node_id, std::string>& members = node_->core().members().addresses;
  if (options_.peers.empty() || members.empty()) return;
  if (const std::string differs = disagreement(options_.peers, members); !differs.empty()) log_event(differs);
}

/// If this node has another address in --peer than in the group, asks the leader to change it, until that is done.
awaitable<void> replica::announce_address() {
  if (options_.peers.empty()) co_return;  // a joined node may not know the address under which it was added
  request moved;
  moved.what = verb::add;
  moved.node = options_.id;
  moved.address = options_.peers.at(options_.id);
  const auto is_known = [&] {
    const std::map<node_id, std::string>& known = node_->core().members().addresses;
    const auto here = known.find(options_.id);
    return here == known.end() || here->second == moved.address;
  };
  std::string logged;
  epoch_t accepted_in = 0;  // ask once per term: an older leader would log the change each time
  while (!gate_.is_closed()) {
    const bool is_led = node_->core().leader() != 0;
    if (is_led && is_known()) co_return;
    const epoch_t term = node_->core().term();
    const bool asks = is_led && term != accepted_in;
    reply answer;
    if (asks) answer = co_await carry_out(moved, 5s);
    if (asks && answer.ok()) accepted_in = term;
    for (const time_point until = env_.now() + 1s; env_.now() < until && !(is_led && is_known());) {
      const std::error_code closed = co_await node_->changed(until);
      if (closed) co_return;
    }
    if (!asks) continue;
    const std::string why = answer.ok() ? "its leader is of an older version" : answer.words;
    std::string now = is_known() ? "the group knows that this node is at " + moved.address
                                 : "the group does not know that this node is at " + moved.address + ": " + why;
    if (now != logged) log_event(now);
    logged = std::move(now);
  }
}

awaitable<void> replica::hand_over() {
  if (gate_.is_closed()) co_return;
  // Keep it short: a second signal or a service manager kills the node.
  (void)co_await node_->hand_over(std::min<duration>(2 * options_.election_timeout, 3s));
}

awaitable<void> replica::run() {
  task_group running(env_.get_executor());
  running.spawn(server_->run());
  running.spawn(member_->run());
  running.spawn(observe());
  running.spawn(announce_address());
  co_await running.join_passing_cancellation();
}

awaitable<void> replica::close() {
  if (!gate_.close()) co_return;
  first_failure failure;
  co_await failure.of(member_->close());
  co_await failure.of(server_->close());
  failure.rethrow();
}

// The text is escaped, because it may contain a peer's bytes.
void replica::log_event(std::string_view what) {
  const std::string text = examples::escape(what);
  constexpr std::size_t most_events = 100;
  if (events_.size() == most_events) events_.pop_front();
  events_.push_back({env_.wall_now(), text});
  if (on_event_) on_event_(text);
}

// Members forward requests over connections with the clients' purpose too.
bool replica::is_client(const peer_info& peer) const {
  return peer.purpose == client_purpose && !node_->core().members().is_member(peer.node);
}

// The limit includes clients that are still in their handshake.
std::optional<refusal> replica::admit(const peer_info& peer) {
  if (!is_client(peer)) return std::nullopt;
  if (clients_.size() >= options_.max_clients) {
    return refusal(errc::overloaded, fmt::format("this node has {} clients connected and takes no more; ask another "
                                                 "one, or share connections",
                                                 options_.max_clients));
  }
  clients_.insert(peer.address);
  return std::nullopt;
}

void replica::on_server_event(const server_event& what) {
  const bool is_over = what.kind == server_event_kind::ended || what.kind == server_event_kind::refused;
  if (is_over && what.peer.purpose == client_purpose && what.error != errc::overloaded) {
    if (const auto gone = clients_.find(what.peer.address); gone != clients_.end()) clients_.erase(gone);
  }
  const bool is_foreign = what.error == errc::wrong_cluster || what.error == errc::diverged;  // found by a member
  const bool is_refused = what.kind == server_event_kind::refused || (is_over && is_foreign);
  if (is_refused && what.error != asio::error::eof) log_refusal(what);
}

// Logs each refusal once, although every retry comes from another port.
void replica::log_refusal(const server_event& what) {
  const std::string& from = what.peer.address;
  const std::string host = from.substr(0, from.rfind(':'));
  std::string why = what.text;
  if (const std::size_t at = why.find(from); at != std::string::npos) why.replace(at, from.size(), host);
  constexpr std::size_t most = 100;
  if (refused_.size() == most) refused_.clear();
  std::string text = "refused a connection of " + host + ": " + why;
  if (refused_.insert(text).second) log_event(text);
}

// Logs changes of the leader, the role and the members, and connection failures.
awaitable<void> replica::observe() {
  raft::role role = raft::role::follower;
  node_id leader = 0;
  std::string why;
  index_t members_index = node_->core().members_index();
  std::map<node_id, std::string> troubles;
  std::string unable_before;
  index_t damaged = 0;
  time_point look_for_troubles{};
  for (;;) {
    const auto& core = node_->core();
    if (core.role() == raft::role::leader) led_at_ = env_.now();
    if (core.last_change() != why) {
      why = core.last_change();
      log_event(why);
    }
    if (core.role() != role) {
      role = core.role();
      if (role != raft::role::leader) log_event(fmt::format("is {} in term {}", name_of(role), core.term()));
    }
    if (core.leader() != leader) {
      leader = core.leader();
      if (leader != 0) elected_ = fmt::format("node {} for term {}", leader, core.term());
      ++counters_.leader_changes;
      log_event(leader == 0 ? fmt::format("no leader in term {}", core.term())
                            : fmt::format("node {} leads term {}", leader, core.term()));
    }
    if (core.members_index() != members_index) {
      members_index = core.members_index();
      log_event(members_text(core.members()));
    }
    // Poll for these: a failed connection attempt does not wake changed().
    if (const time_point now = env_.now(); now >= look_for_troubles) {
      look_for_troubles = now + 1s;
      const raft::node_status status = node_->status();
      if (const std::string now_unable = unable(); now_unable != unable_before) {
        unable_before = now_unable;
        log_event(now_unable.empty() ? "can work again" : now_unable);
      }
      if (std::exchange(damaged, status.damaged) != status.damaged) {
        log_event(fmt::format("record {} of the log is damaged; a snapshot replaces it. Check the disk", damaged));
      }
      for (const raft::member_status& each : status.members) {
        std::string& known = troubles[each.id];
        if (each.trouble == known || each.trouble == status.trouble) continue;  // its own ends connections too
        known = each.trouble;
        if (!known.empty()) log_event(cannot_connect_to(std::to_string(each.id), known));
      }
    }
    const std::error_code closed = co_await node_->changed(look_for_troubles);
    if (closed) co_return;
  }
}

// --- rpc methods

awaitable<void> replica::answer_ask(const rpc_request& in, rpc_reply& out) {
  field_reader from(in.arguments);
  const auto limit = std::chrono::milliseconds(from.number<std::uint32_t>());
  const reply answer = co_await carry_out_encoded(from.rest(), limit);
  encode(out.body(), answer);
}

// A write works on the bytes themselves, which must stay valid until it completes.
awaitable<reply> replica::carry_out_encoded(bytes_view bytes, duration limit) {
  if (const std::optional<write_view> asked = decode_write(bytes)) {
    return finish(asked->what, /*changes=*/true, write(*asked, env_.now() + limit));
  }
  std::optional<request> asked = decode_request(bytes);
  if (!asked) throw rpc_error(refused_malformed, "malformed request");
  return carry_out(std::move(*asked), limit);
}

awaitable<void> replica::answer_watch(const rpc_request& in, rpc_item_writer& out) {
  key_watch watching(env_, store_, std::string(as_text(in.arguments)));
  byte_buffer item;
  for (;;) {
    const key_change change = co_await watching.next();
    item.clear();
    field_writer(item).number(change.index).number(static_cast<std::uint8_t>(change.value ? 1 : 0));
    field_writer(item).text(change.value.value_or(std::string())).number(static_cast<std::uint8_t>(change.gap ? 1 : 0));
    co_await out.write(item.view());
  }
}

awaitable<void> replica::answer_list(const rpc_request& in, rpc_item_writer& out) {
  field_reader from(in.arguments);
  const auto flags = from.number<std::uint8_t>();
  const auto limit = std::chrono::milliseconds(from.number<std::uint32_t>());
  const std::string prefix(from.text());
  if (!from.complete() || flags > 3) throw rpc_error(refused_malformed, "malformed request");
  if ((flags & 1U) == 0) {
    const reply current = co_await catch_up(env_.now() + limit);
    if (!current.ok()) throw rpc_error(refused_not_leader, current.words);
  } else if (const std::string why = without_data(); !why.empty()) {
    throw rpc_error(refused_not_leader, why);
  }
  raft::kv::machine::view pairs(store_.keys(), prefix, (flags & 2U) != 0);
  byte_buffer piece;
  field_writer(piece).number(node_->applied());
  co_await out.write(piece.view());
  for (bool more = true; more;) {
    piece.clear();
    more = pairs.read(piece);
    if (pairs.is_lost())
      throw rpc_error(refused_unknown, "its state was replaced by the leader's meanwhile; ask again");
    co_await out.write(piece.view());
  }
}

awaitable<void> replica::ask_status(node_id of, std::string where, duration limit, nlohmann::ordered_json& into) {
  byte_buffer arguments;
  field_writer(arguments).number(static_cast<std::uint32_t>(limit / 1ms));
  encode(arguments, request());
  byte_buffer result;
  const rpc_status status = co_await member_->call(of, ask_method, arguments.view(), result, limit);
  const std::optional<reply> answer = status.ok() ? decode_reply(result.view()) : std::nullopt;
  if (answer && answer->ok()) into = nlohmann::ordered_json::parse(answer->words, nullptr, false);
  if (!into.is_object()) into = nlohmann::ordered_json::object();
  into["reached"] = answer.has_value();
  into["id"] = of;
  into["address"] = where;
}

awaitable<nlohmann::ordered_json> replica::status_with_lags(duration limit) {
  nlohmann::ordered_json report = status();
  const auto& core = node_->core();
  const auto where = core.members().addresses.find(core.leader());
  if (core.leader() == options_.id || where == core.members().addresses.end()) co_return report;
  nlohmann::ordered_json of_leader;
  co_await ask_status(core.leader(), where->second, limit, of_leader);
  if (!of_leader.contains("peers")) co_return report;
  report["last_election"] = of_leader["last_election"];
  for (nlohmann::ordered_json& peer : report["peers"]) {
    if (peer["id"] == of_leader["id"]) peer["lag"] = 0;
    for (const nlohmann::ordered_json& known : of_leader["peers"]) {
      if (known["id"] != peer["id"] || !known.contains("lag")) continue;
      for (const char* const field : {"state", "match", "lag"}) peer[field] = known[field];
    }
  }
  co_return report;
}

awaitable<nlohmann::ordered_json> replica::group_status(duration limit) {
  const std::map<node_id, std::string> addresses = node_->core().members().addresses;
  std::map<node_id, nlohmann::ordered_json> found;
  task_group asking(env_.get_executor());
  for (const auto& [id, where] : addresses) {
    if (id != options_.id) asking.spawn(ask_status(id, where, limit, found[id]));
  }
  co_await asking.join_passing_cancellation();
  found[options_.id] = status();
  found[options_.id]["reached"] = true;
  nlohmann::ordered_json all = nlohmann::ordered_json::array();
  for (auto& [id, each] : found) all.push_back(std::move(each));
  co_return all;
}

}  // namespace lockstep::raft_replication
