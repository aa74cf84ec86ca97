#include "chat/neighbours.hpp"

#include "kit/output.hpp"

#include <lockstep/base/fields.hpp>
#include <lockstep/rpc/client.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <set>
#include <utility>

#include <netdb.h>
#include <sys/socket.h>

namespace lockstep::chat {
namespace {

using namespace std::chrono_literals;

// Answers expire: a name may not resolve yet, or lead to another machine later.
std::set<std::string> machines_called(const std::string& host) {
  struct lookup {
    std::chrono::steady_clock::time_point expires;
    std::set<std::string> machines;
  };
  static std::map<std::string, lookup> known;
  lookup& found = known[host];
  if (std::chrono::steady_clock::now() < found.expires) return found.machines;
  addrinfo wanted{};
  wanted.ai_socktype = SOCK_STREAM;
  addrinfo* all = nullptr;
  const bool resolves = ::getaddrinfo(host.c_str(), nullptr, &wanted, &all) == 0;
  found.expires = std::chrono::steady_clock::now() + 10s;
  if (!resolves) return found.machines;
  found.machines.clear();
  for (const addrinfo* each = all; each; each = each->ai_next) {
    char text[NI_MAXHOST];
    if (::getnameinfo(each->ai_addr, each->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) == 0) {
      found.machines.insert(text);
    }
  }
  ::freeaddrinfo(all);
  return found.machines;
}

/// "10 days", "14 minutes".
std::string about(std::uint64_t seconds) {
  constexpr std::pair<std::uint64_t, const char*> units[] = {{86'400, "days"}, {3600, "hours"}, {60, "minutes"}};
  for (const auto& [size, name] : units) {
    if (seconds >= 2 * size) return fmt::format("{} {}", (seconds + size / 2) / size, name);
  }
  return fmt::format("{} seconds", seconds);
}

}  // namespace

void encode(byte_buffer& to, const introduction& of) {
  field_writer write(to);
  write.number(of.node).number(of.wall_ns).text(of.with.flags);
  write.number(static_cast<std::uint32_t>(of.with.seed_nodes.size()));
  for (const auto& [id, where] : of.with.seed_nodes) write.number(id).text(where.to_string());
  write.text(of.why_unreached);
}

std::optional<introduction> decode_introduction(bytes_view bytes) {
  field_reader from(bytes);
  introduction found;
  found.node = from.number<std::uint64_t>();
  found.wall_ns = from.number<std::uint64_t>();
  found.with.flags = from.text();
  bool good = true;
  for (auto left = from.number<std::uint32_t>(); left != 0 && from.good(); --left) {
    const auto id = from.number<std::uint64_t>();
    const std::optional<address> where = address::parse(from.text());
    good = good && where;
    if (where) found.with.seed_nodes[id] = *where;
  }
  found.why_unreached = from.text();
  return good && from.complete() ? std::optional(std::move(found)) : std::nullopt;
}

bool is_same_place(const address& a, const address& b) {
  if (a == b) return true;
  if (a.port != b.port || a.is_unix() || b.is_unix()) return false;
  const std::set<std::string> first = machines_called(a.host);
  const std::set<std::string> second = machines_called(b.host);
  return std::any_of(first.begin(), first.end(), [&](const std::string& each) { return second.contains(each); });
}

std::vector<std::string> differences(node_id here, const setup& own, const introduction& other, std::uint64_t wall_ns) {
  std::vector<std::string> found;
  if (other.with.flags != own.flags) {
    found.push_back(
        fmt::format("node_{} runs with the flags {}, and node_{} with {}: they must be the same on every node",
                    other.node, other.with.flags, here, own.flags));
  }
  std::set<node_id> all;
  for (const auto& [id, where] : own.seed_nodes) all.insert(id);
  for (const auto& [id, where] : other.with.seed_nodes) all.insert(id);
  if (own.seed_nodes.empty() || other.with.seed_nodes.empty()) all.clear();
  for (const node_id id : all) {
    const auto mine = own.seed_nodes.find(id);
    const auto its = other.with.seed_nodes.find(id);
    const auto place = [](const auto& in, const auto& at) {
      return at == in.end() ? "missing" : "at " + at->second.to_string();
    };
    if (mine != own.seed_nodes.end() && its != other.with.seed_nodes.end() && is_same_place(mine->second, its->second))
      continue;
    found.push_back(fmt::format("seed_nodes differ: node_{} is {} in the file of node_{}, and {} in that of node_{}",
                                id, place(own.seed_nodes, mine), here, place(other.with.seed_nodes, its), other.node));
  }
  const bool is_ahead = other.wall_ns > wall_ns;
  const std::uint64_t apart_s = (is_ahead ? other.wall_ns - wall_ns : wall_ns - other.wall_ns) / 1'000'000'000;
  if (apart_s > 5) {
    found.push_back(fmt::format("The clock of node_{} is about {} {} that of node_{}: messages carry the leader's time",
                                other.node, about(apart_s), is_ahead ? "ahead of" : "behind", here));
  }
  return found;
}

neighbours::neighbours(real::env& env, node_id id, setup own, address listens, loggers log)
    : env_(env),
      id_(id),
      own_(std::move(own)),
      listens_(std::move(listens)),
      log_(std::move(log)),
      members_(own_.seed_nodes),
      asking_(env.get_executor()) {}

void neighbours::set_members(std::map<node_id, address> members) {
  members_ = std::move(members);
  follows_seed_nodes_ = false;
}

void neighbours::open(rpc_service& service, std::function<std::string(node_id)> why_unreached) {
  why_unreached_ = std::move(why_unreached);
  service.on(introduce_method, [this](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    const std::optional<introduction> from = decode_introduction(in.arguments);
    if (!from) co_return out.fail(refused_malformed, "an introduction of another version");
    encode(out.body(), introduce(from->node));
  });
}

introduction neighbours::introduce(node_id to) const {
  introduction self;
  self.node = id_;
  self.wall_ns = static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count());
  self.with = own_;
  self.why_unreached = why_unreached_(to);
  return self;
}

awaitable<void> neighbours::run() {
  asking_.spawn(ask_new_members());
  co_await asking_.join_passing_cancellation();
}

awaitable<void> neighbours::ask_new_members() {
  for (real::timer pause(env_);;) {
    for (const auto& [id, where] : members_) {
      if (id != id_ && polled_.insert(id).second) asking_.spawn(keep_asking(id));
    }
    pause.expires_after(1s);
    if (const std::error_code ec = co_await pause.wait()) co_return;
  }
}

awaitable<void> neighbours::keep_asking(node_id whom) {
  real::timer pause(env_);
  while (members_.contains(whom)) {
    co_await ask(whom);
    const known& of = known_[whom];
    const bool is_well = of.has_answered && of.told.empty() && of.times_unreached == 0;
    pause.expires_after(is_well ? 20s : 1s);
    if (const std::error_code ec = co_await pause.wait()) co_return;
  }
  known_.erase(whom);
  polled_.erase(whom);
}

awaitable<void> neighbours::ask_all() {
  task_group asking(env_.get_executor());
  for (const auto& [id, where] : members_) {
    if (id != id_) asking.spawn(ask(id));
  }
  co_await asking.join_passing_cancellation();
}

// Ignores a node that does not answer, or whose version lacks this method.
awaitable<void> neighbours::ask(node_id whom) {
  rpc_client_options options({members_.at(whom)}, question_purpose, cluster_name);
  options.waits_for_server = false;  // the mesh reports failed connections
  rpc_client there(env_, options);
  byte_buffer asked;
  encode(asked, introduce(whom));
  byte_buffer reply;
  const rpc_status told = co_await there.call(introduce_method, asked.view(), reply, 1s);
  co_await there.close();
  known_[whom].has_answered = told.ok() || told.code() == errc::unknown_method;
  const std::optional<introduction> answer = told.ok() ? decode_introduction(reply.view()) : std::nullopt;
  if (answer && answer->node == whom) take(*answer);
}

void neighbours::take(const introduction& of) {
  known& about = known_[of.node];
  about.times_unreached = of.why_unreached.empty() ? 0 : about.times_unreached + 1;
  about.why_unreached = about.times_unreached < 2 ? "" : of.why_unreached;  // it may be just starting
  setup compared = own_;
  if (!follows_seed_nodes_) compared.seed_nodes.clear();
  std::vector<std::string> now =
      differences(id_, compared, of, static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count()));
  if (!about.why_unreached.empty()) {
    now.push_back(fmt::format("node_{} cannot reach this node, which listens on {}: {}", of.node, listens_.to_string(),
                              about.why_unreached));
  }
  for (const std::string& each : now) {
    // The last digits of a clock offset vary between measurements.
    const bool is_known = std::any_of(about.told.begin(), about.told.end(), [&each](const std::string& before) {
      return before.substr(0, 20) == each.substr(0, 20) && (before == each || each.starts_with("The clock"));
    });
    if (!is_known) log_.membership->warn("{}", examples::escape(each));
  }
  about.told = std::move(now);
}

bool neighbours::is_cut_off() const {
  return std::any_of(known_.begin(), known_.end(), [](const auto& each) { return !each.second.why_unreached.empty(); });
}

std::string neighbours::trouble() const {
  std::string who;
  for (const auto& [id, is] : known_) {
    if (!is.why_unreached.empty()) who += fmt::format("{}node_{}", who.empty() ? "" : ", ", id);
  }
  if (who.empty() || !members_.contains(id_)) {
    // Only the configuration counts here: a wrong clock does not prevent an election.
    for (const auto& [id, is] : known_) {
      if (!is.told.empty() && !is.told.front().starts_with("The clock")) return is.told.front();
    }
    return "";
  }
  return fmt::format("{} cannot reach this node at {}, where {} has it", who, members_.at(id_).to_string(),
                     follows_seed_nodes_ ? "seed_nodes" : "the group");
}

}  // namespace lockstep::chat
