// What the commands that read and write a database share.
#pragma once

#include "kit/converse.hpp"
#include "kit/load/flags.hpp"
#include "prkdb/program/commands.hpp"
#include "prkdb/program/connection_flags.hpp"

namespace lockstep::prkdb {

struct client_flags : connection_flags {
  std::string collection, key, value, from, to, prefix;
  std::string file = "-";
  std::vector<std::string> strategies, regions;
  std::optional<index_t> if_version;
  freshness fresh;
  std::optional<write_token> since;
  std::uint64_t limit = UINT64_MAX;
  bool resyncs = false;
  bool forces = false;
  load::options bench;

  [[nodiscard]] std::shared_ptr<endpoint> database(env& in) const {
    std::vector<std::shared_ptr<endpoint>> parts;
    for (const std::string& each : addresses) parts.push_back(client_of(in, each));
    return partitions(std::move(parts));
  }
  [[nodiscard]] client one_node(env& in) const {
    if (addresses.size() != 1 || addresses[0].find(',') != std::string::npos)
      throw examples::usage_error("--endpoints: this command is for one node");
    return {in, addresses[0], options};
  }
};

/// @throws std::invalid_argument.
inline write_token parse_token(std::string_view text) try {
  return write_token::parse(text);
} catch (const error& why) {
  throw std::invalid_argument(why.what());
}

/// Logs the age of a follower's copy, unless the read has asked for a write.
void tell_staleness(const page& found, const freshness& wanted);

/// Adds a command, and then the flags that several commands have.
class client_command {
 public:
  client_command(examples::program& to, const char* name, const char* description, const examples::example& shown,
                 awaitable<void> (*work)(env&, const client_flags&))
      : client_command(to, name, description, shown, [work](const client_flags& given) {
          examples::run_client([&](env& in) { return work(in, given); });
        }) {}

  /// For a command that runs its own event loop.
  client_command(examples::program& to, const char* name, const char* description, const examples::example& shown,
                 const std::function<void(const client_flags&)>& work)
      : app(to.add_command(to.root(), name, description, {shown}, action_of([given = flags, work] {
                             given->complete();
                             given->fresh.wait = given->options.timeout;
                             work(*given);
                           }))) {
    flags->add_to(app, "Nodes to try; repeat the flag for each partition");
  }

  client_command& of_key() {
    add_collection();
    examples::add_option(app, "key", flags->key, "The record's key")->required();
    return *this;
  }
  client_command& of_many() {
    add_collection();
    add_number("--limit", flags->limit, 1, "End after so many");
    return *this;
  }
  void writes() {
    add_number("--if-version", flags->if_version, 0, "Only if the record has this version; 0: only if it is missing");
  }
  void reads() {
    examples::add_parsed(app, "--after", flags->fresh.after, parse_token, "TOKEN",
                         "Wait until the node has this write");
    examples::add_duration(app, "--max-staleness", flags->fresh.max_staleness, "Fail if the node lags by more");
    examples::add_flag(app, "--latest", flags->fresh.latest, "See all acknowledged writes");
  }

  const std::shared_ptr<client_flags> flags = std::make_shared<client_flags>();
  CLI::App& app;

 private:
  void add_collection() {
    examples::add_option(app, "collection", flags->collection, "The collection's name")->required();
  }
  template <class Number>
  void add_number(const char* name, Number& target, std::uint64_t least, const char* description) {
    const auto parse = [least](std::string_view text) { return examples::parse_number(text, least, UINT64_MAX); };
    examples::add_parsed(app, name, target, parse, "N", description);
  }
};

}  // namespace lockstep::prkdb
