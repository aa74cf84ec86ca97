// prkdb members, and its commands add, promote and remove.

#include "kit/converse.hpp"
#include "kit/logging.hpp"
#include "prkdb/program/commands.hpp"
#include "prkdb/program/connection_flags.hpp"

namespace lockstep::prkdb {
using namespace examples;

namespace {

struct members_flags : connection_flags {
  member_change change;
};

void print_members(const members_flags& flags, const member_list& list) {
  nlohmann::ordered_json all = nlohmann::ordered_json::array();
  for (const member_entry& each : list.members) {
    const char* const role = each.votes ? "voter" : "learner";
    all.push_back({{"name", each.name}, {"address", each.address}, {"role", role}, {"leader", each.leads}});
  }
  if (flags.prints_json()) return report().add("Members", all).print(output_format::json);
  write_out(table(all, {"name", "address", "role", "leader"}) + "\n");
}

/// @return nothing if no member answers.
awaitable<std::optional<member_list>> last_known_members(env& in, const members_flags& flags) {
  client_options brief = flags.options;
  brief.timeout = std::min<duration>(brief.timeout, std::chrono::seconds(1));
  client any(in, flags.addresses[0], brief);
  std::optional<member_list> known;
  try {
    known = co_await any.members(false);
  } catch (const error&) {
    // The caller has the better report.
  }
  co_return known;
}

awaitable<void> list_members(env& in, const members_flags& flags) {
  client cluster(in, flags.addresses[0], flags.options);
  std::string failure;
  try {
    const member_list latest = co_await cluster.members(true);
    co_return print_members(flags, latest);
  } catch (const error& why) {
    if (why.kind() != fault::unavailable) throw;
    failure = why.what();
  }
  const std::optional<member_list> known = co_await last_known_members(in, flags);
  if (known) print_members(flags, *known);
  throw error(fault::unavailable, failure + (known ? "; the list may be out of date" : ""));
}

awaitable<void> change_members(env& in, const members_flags& flags) {
  flags.change.check();
  client cluster(in, flags.addresses[0], flags.options);
  const member_list now = co_await cluster.change_members(flags.change);
  if (now.warning) spdlog::warn("{}", escape(*now.warning));
  print_members(flags, now);
}

void run_for_cluster(members_flags& flags, awaitable<void> (*work)(env&, const members_flags&)) {
  flags.complete();
  if (flags.addresses.size() != 1)
    throw usage_error("--endpoints: give it once; each partition is a cluster of its own");
  flags.change.wait = flags.options.timeout;
  run_client([&](env& in) { return work(in, flags); });
}

}  // namespace

void add_member_commands(program& to) {
  const char* const about_addresses = "Members to ask; they name the leader";
  const auto flags = std::make_shared<members_flags>();
  CLI::App& members = to.add_command(to.root(), "members", "List the members, or change them.",
                                     {{"names, addresses and roles", "prkdb members --endpoints localhost:8080"}},
                                     action_of([flags] { run_for_cluster(*flags, list_members); }));
  flags->add_to(members, about_addresses);

  const auto add_change = [&](member_change::kind what, const char* name, const char* description,
                              const example& shown) -> CLI::App& {
    CLI::App& app = to.add_command(members, name, description, {shown}, action_of([flags, what] {
                                     flags->change.what = what;
                                     run_for_cluster(*flags, change_members);
                                   }));
    add_option(app, "name", flags->change.name, "The member's --id")->required();
    return app;
  };
  add_change(
      member_change::kind::add, "add", "Add a learner: it copies the data, and has no vote.",
      {"a node that was started with --join", "prkdb members add node-4 localhost:8083 --endpoints localhost:8080"})
      .add_option("address", flags->change.address, "Where the members and clients connect to it")
      ->type_name("HOST:PORT")
      ->required();
  add_change(
      member_change::kind::promote, "promote", "Make a learner a voter, once it has caught up.",
      {"wait up to five minutes for that", "prkdb members promote node-4 --timeout 5m --endpoints localhost:8080"});
  add_change(member_change::kind::remove, "remove", "Remove a voter or a learner; or retire a stopped follower.",
             {"in a cluster, before it is stopped for good", "prkdb members remove node-4 --endpoints localhost:8080"});
}

}  // namespace lockstep::prkdb
