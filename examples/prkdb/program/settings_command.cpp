// prkdb settings.

#include "prkdb/node/protocol.hpp"
#include "prkdb/program/client_command.hpp"

namespace lockstep::prkdb {
using namespace examples;

namespace {

database_settings changes_in(const client_flags& flags) {
  database_settings changes;
  for (const std::string& each : flags.strategies) {
    if (each.find('=') == std::string::npos) throw usage_error("--collection " + each + ": expected NAME=STRATEGY");
    if (!changes.strategies.insert(parse_collection(each)).second)
      throw usage_error("--collection: a name is given twice");
  }
  for (const replica_node& each : parse_nodes("--region", flags.regions)) {
    if (each.address.empty()) throw usage_error("--region " + each.id + ": expected an address, or none");
    changes.regions[each.id] = each.address == "none" ? "" : each.address;
  }
  changes.check();
  return changes;
}

void print_settings(const database_settings& all, output_format format) {
  auto strategies = report::json::object();
  auto regions = report::json::object();
  for (const auto& [name, rule] : all.strategies) strategies[name] = name_of(rule);
  for (const auto& [name, where] : all.regions) {
    if (!where.empty()) regions[name] = where;
  }
  report().add("Strategies", strategies).add("Regions", regions).add("History", all.keeps_history).print(format);
}

awaitable<void> run_settings(env& in, const client_flags& flags) {
  const database_settings changes = changes_in(flags);
  if (flags.addresses.size() != 1) throw usage_error("--endpoints: give it once; each partition has its own settings");
  client leader(in, flags.addresses[0], flags.options);
  if (changes == database_settings()) {
    const std::string answer = co_await leader.call(method::introduce, std::string());
    co_return print_settings(from_bytes<introduction>(answer).settings, flags.format);
  }
  const database_settings now = co_await leader.configure(changes);
  print_settings(now, flags.format);
}

}  // namespace

void add_settings_command(program& to) {
  const client_command settings(to, "settings", "Print or change the database's strategies and regions, at its leader.",
                                {"another strategy", "prkdb settings --collection order=field_by_field"}, run_settings);
  add_repeated(settings.app, "--collection", settings.flags->strategies, "NAME=STRATEGY",
               "keep_leader, last_write or field_by_field; the name * stands for all others");
  add_repeated(settings.app, "--region", settings.flags->regions, "NAME=HOST:PORT[,...]",
               "Add or move a region; NAME=none removes it");
}

}  // namespace lockstep::prkdb
