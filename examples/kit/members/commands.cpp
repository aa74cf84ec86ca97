#include "kit/members/commands.hpp"

#include "kit/converse.hpp"
#include "kit/peers.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/rpc/detail/server_list.hpp>

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::members {
namespace {

using namespace examples;
using namespace std::chrono_literals;
using json = nlohmann::ordered_json;

constexpr duration default_timeout = 10s;

struct command_line {
  request asked;
  std::optional<duration> timeout;
  output_format format = output_format::text;
};

/// Asks the nodes in turn, until a leader has answered.
class search {
 public:
  search(real::env& env, const contacts& group, const command_line& command)
      : env_(env),
        group_(group),
        command_(command),
        deadline_(env.now() + command.timeout.value_or(default_timeout)),
        nodes_(group.endpoints) {}

  /// @return the leader's answer; for a list, a member's if there is no leader. @throws exit_error.
  awaitable<answer> run() {
    for (;;) {
      std::optional<answer> done = co_await ask_each();
      if (done) co_return std::move(*done);
      if (of_member_ && command_.asked.what == verb::list) co_return *of_member_;
      if (!of_member_ && !unsupported_.empty()) throw usage_error(unsupported_ + " " + group_.if_unsupported);
      const bool keeps_trying = of_member_ || command_.timeout;
      if (!keeps_trying || env_.now() + 200ms >= deadline_) break;
      co_await sleep_for(env_, 100ms);
    }
    throw exit_error(exit_code::unreachable, of_member_ ? of_member_->text + "; nothing was changed" : troubles_);
  }

 private:
  awaitable<std::optional<answer>> ask_each() {
    troubles_.clear();
    request asked = command_.asked;
    for (std::size_t i = 0; i < nodes_.size() && (i == 0 || env_.now() < deadline_); ++i) {
      const address at = nodes_[i];
      if (nodes_.is_needless(at)) continue;
      const std::string where = at.to_string();
      asked.limit = std::max<duration>(deadline_ - env_.now(), 1ms);
      if (asked.what == verb::list) asked.limit = std::min<duration>(asked.limit, 2s);
      answer told = co_await ask_within_group(at, asked);
      if (told.is == verdict::ok || told.is == verdict::refused || told.is == verdict::outcome_unknown) co_return told;
      troubles_ += (troubles_.empty() ? "" : "; ") + (told.is == verdict::no_leader ? where + ": " : "") + told.text;
      if (told.is == verdict::unsupported) unsupported_ = where;
      learn(at, told);
      if (told.seen.is_member) of_member_ = std::move(told);
    }
    co_return std::nullopt;
  }

  /// From this machine, an address that a member has named may lead to another group. A node without a group may be
  /// about to found one, and would then pass the request on to its leader.
  awaitable<answer> ask_within_group(address at, const request& asked) {
    const bool is_given = std::count(group_.endpoints.begin(), group_.endpoints.end(), at) != 0;
    if (!is_given && (group_id_ != 0 || !nodes_.may_name_group(at))) {
      request look;
      look.limit = std::min<duration>(asked.limit, 2s);
      look.is_direct = true;
      answer there = co_await ask(env_, group_.service, at.to_string(), look);
      if (there.is == verdict::unreachable || there.is == verdict::unsupported) co_return there;
      if (there.seen.group == 0 || there.seen.group != group_id_) {
        answer foreign;
        foreign.is = verdict::unreachable;
        foreign.text = there.seen.group == 0 ? at.to_string() + " belongs to no group yet"
                                             : lockstep::detail::foreign_group_text(at, group_id_ != 0);
        co_return foreign;
      }
    }
    answer told = co_await ask(env_, group_.service, at.to_string(), asked);
    co_return told;
  }

  void learn(const address& at, const answer& told) {
    if (told.is != verdict::no_leader) return nodes_.fail(at, told.text);
    nodes_.meet(at, told.seen.node);
    if (group_id_ == 0) group_id_ = told.seen.group;
    for (const member& each : told.seen.all) {
      const std::optional<address> where = address::parse(each.address);
      if (!where) continue;
      nodes_.add(*where);
      nodes_.advertise(each.id, *where);
    }
  }

  real::env& env_;
  const contacts& group_;
  const command_line& command_;
  const time_point deadline_;
  lockstep::detail::server_list nodes_;
  std::uint64_t group_id_ = 0;       // of the first node that has named one
  std::optional<answer> of_member_;  // the last answer of a member that does not reach a leader
  std::string unsupported_;          // the address of a node without the method
  std::string troubles_;             // of the last round
};

void print_members(const roster& seen, output_format format) {
  json rows = json::array();
  for (const member& each : seen.all) {
    rows.push_back({{"id", each.id},
                    {"address", each.address},
                    {"duty", each.votes ? "voter" : "learner"},
                    {"leader", each.id == seen.leader},
                    {"connected", each.connected}});
  }
  write_out((format == output_format::json ? json_text(rows, 2) : members_table(rows)) + "\n");
}

awaitable<void> run_command(real::env& env, const contacts& group, const command_line& command) {
  search nodes(env, group, command);
  const answer done = co_await nodes.run();
  if (done.is == verdict::refused) throw exit_error(exit_code::negative, done.text);
  if (done.is == verdict::outcome_unknown)
    throw exit_error(exit_code::outcome_unknown, done.text + "; outcome unknown");
  if (command.asked.what == verb::list) {
    print_members(done.seen, command.format);
  } else if (command.format == output_format::json) {
    write_out(json_text({{"outcome", "ok"}, {"index", done.seen.index}, {"term", done.seen.term}}) + "\n");
  } else {
    write_out(fmt::format("OK index={} term={}\n", done.seen.index, done.seen.term));
  }
}

std::string parse_reachable(std::string_view text) {
  const address where = parse_member_address(text);
  if (where.is_wildcard()) {
    throw std::invalid_argument(fmt::format("'{}': expected the address at which the others reach the node", text));
  }
  return where.to_string();
}

}  // namespace

void add_commands(program& to, placement changes, const std::string& flags, std::function<contacts()> find) {
  const auto command = std::make_shared<command_line>();  // the actions keep it
  const auto add = [&](CLI::App& parent, verb what, const std::string& name, const char* description,
                       const char* arguments) -> CLI::App& {
    const std::string words = to.root().get_name() + (&parent == &to.root() ? " " : " members ") + name;
    CLI::App& made = to.add_command(parent, name, description, {{"for example", words + arguments + flags}}, [=] {
      command->asked.what = what;
      const contacts group = find();
      run_client([&](real::env& env) { return run_command(env, group, *command); });
      return exit_code::ok;
    });
    if (what != verb::list) {
      const auto parse_id = [](std::string_view text) { return parse_number(text, 1, UINT64_MAX); };
      add_parsed(made, "id", command->asked.node, parse_id, "ID", "The node")->required();
    }
    add_output(made, command->format);
    add_duration(made, "--timeout", command->timeout,
                 "How long an answer may take. If given, also how long to retry while no member is reachable")
        ->default_str(format_duration(default_timeout));
    return made;
  };
  CLI::App& listing = add(to.root(), verb::list, "members", "List the group's members.", "");
  CLI::App& parent = changes == placement::below_members ? listing : to.root();
  CLI::App& adding = add(parent, verb::add, "add", "Add a node as a learner, without a vote.", " 4 10.0.0.4:7000");
  add_parsed(adding, "address", command->asked.address, parse_reachable, "HOST:PORT", "Where the others reach it")
      ->required();
  add(parent, verb::promote, "promote", "Make a learner a voter, once it has caught up.", " 4");
  add(parent, verb::remove, "remove", "Remove a node from the group.", " 4");
}

}  // namespace lockstep::members
