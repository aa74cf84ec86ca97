// prkdb leader, follower and member.

#include "kit/readiness_log.hpp"
#include "kit/ready.hpp"
#include "kit/run_member.hpp"
#include "kit/text_input.hpp"
#include "prkdb/program/commands.hpp"

#include <lockstep/async/first_failure.hpp>

namespace lockstep::prkdb {
using namespace examples;

namespace {

enum class storage_kind { memory, disk, rocksdb };

struct node_flags {
  replication_config config;
  storage kept;
  storage_kind kind = storage_kind::disk;
  std::vector<std::string> collections, followers, members, regions;
  std::string tokens;
  std::optional<address> http, metrics;
};

partition parse_partition(std::string_view text) {
  const std::size_t slash = text.find('/');
  if (slash == std::string_view::npos) throw std::invalid_argument("expected INDEX/COUNT, such as 0/4");
  const auto count = static_cast<std::uint32_t>(parse_number(text.substr(slash + 1), 1, 256));
  return {static_cast<std::uint32_t>(parse_number(text.substr(0, slash), 0, count - 1)), count};
}

void complete(node_flags& flags) {
  replication_config& config = flags.config;
  config.followers = parse_nodes("--follower", flags.followers);
  config.members = parse_nodes("--peer", flags.members);
  config.regions = parse_nodes("--region", flags.regions);
  for (const replica_node& each : config.members) {
    if (config.self_node.address.empty() && each.id == config.self_node.id) config.self_node.address = each.address;
  }
  if (config.self_node.address.empty() && config.joins) throw usage_error("--join needs --listen");
  if (config.self_node.address.empty() && !config.members.empty()) throw usage_error("--id is not among --peer");
  if (flags.collections.empty()) flags.collections = {"*"};
  const bool is_kept = flags.kind != storage_kind::memory;
  if (flags.kept.directory.empty() == is_kept) throw usage_error("give either --data-dir or --storage memory");
  if (!is_kept) flags.kept.sync = sync_policy::never;
  flags.kept.uses_rocksdb = flags.kind == storage_kind::rocksdb;
  try {
    if (!flags.tokens.empty()) config.access.add_tokens(read_text(flags.tokens));
  } catch (const std::exception& why) {
    throw usage_error(std::string("--tokens: ") + why.what());
  }
}

/// Leaders and followers log each failure when it happens.
awaitable<void> log_readiness_of_member(env& in, const replication_manager& of) {
  readiness_log readiness(spdlog::default_logger());
  for (env::timer timer(in);;) {
    timer.expires_after(readiness_log::period);
    const std::error_code cancelled = co_await timer.wait();
    if (cancelled) co_return;
    const node_status now = of.get_status();
    if (now.in_cluster != member_role::none) readiness.look(now.health.error.value_or(""), in.now());
  }
}

awaitable<void> serve_node(env& in, stop_signal& signal, const node_flags& flags) {
  builder parts(in);
  for (const std::string& each : flags.collections) {
    const auto [name, rule] = parse_collection(each);
    parts.register_collection(name, {rule});
  }
  flags.config.check(flags.kept, is_encrypted(in));  // before the directory is made
  if (flags.http) flags.config.access.check_listener(*flags.http, is_encrypted(in));
  data_directory data;
  if (!flags.kept.directory.empty()) data = open_data_directory(flags.kept.directory);

  const database db = parts.with_storage(flags.kept).build();
  replication_manager manager(db, flags.config);
  std::optional<http_api> http;
  std::optional<metrics_server> metrics;
  std::vector<listening> ports(1);
  if (flags.http) ports.push_back({"http", http.emplace(db, *flags.http).local_address()});
  if (flags.metrics) ports.push_back({"metrics", metrics.emplace(in, *flags.metrics).local_address()});
  if (metrics) metrics->add(manager);
  co_await manager.start();
  ports[0] = {"node", parse_address(manager.self().address)};
  print_ready(ports, data);

  first_failure failure;
  task_group logging(in.get_executor());
  logging.spawn(log_readiness_of_member(in, manager));
  co_await failure.of(signal.serve(manager));
  logging.cancel();
  co_await failure.of(logging.join());
  co_await failure.of(manager.close());
  if (http) co_await failure.of(http->close());
  if (metrics) co_await failure.of(metrics->close());
  failure.rethrow();
}

CLI::App& add_node_command(program& to, const char* name, const char* description, const example& shown,
                           const std::shared_ptr<node_flags>& flags) {
  const auto work = [flags] {
    complete(*flags);
    real::raise_descriptor_limit();
    run_member_to_end([&](env& in, stop_signal& signal) { return serve_node(in, signal, *flags); });
  };
  CLI::App& app = to.add_command(to.root(), name, description, {shown}, action_of(work));
  replication_config& config = flags->config;
  add_option(app, "--id", config.self_node.id, "This node's name")->capture_default_str();
  add_option(app, "--listen", config.self_node.address, "For other nodes and clients")
      ->type_name("HOST:PORT")
      ->capture_default_str();
  add_parsed(app, "--http", flags->http, parse_http_address, "[HOST:]PORT", "Serve records and changes over HTTP");
  add_parsed(app, "--metrics", flags->metrics, parse_http_address, "[HOST:]PORT",
             "Serve a live page, /metrics and /health");
  add_repeated(app, "--collection", flags->collections, "NAME[=STRATEGY]",
               "Register a collection; * or no flag: all. Conflicts: keep_leader, last_write, field_by_field");
  add_repeated(app, "--region", flags->regions, "NAME=HOST:PORT[,...]", "Merge the changes of another region");
  add_parsed(app, "--partition", config.partition, parse_partition, "INDEX/COUNT", "Hold this share of the keys");
  add_path(app, "--tokens", flags->tokens, "Require bearer tokens: lines of 'read|write|replicate SECRET'");
  add_flag(app, "--insecure", config.access.insecure, "Listen beyond loopback without TLS or tokens");

  add_path(app, "--data-dir", flags->kept.directory, "Created when missing");
  add_choice(app, "--storage", flags->kind,
             {{"memory", storage_kind::memory}, {"disk", storage_kind::disk}, {"rocksdb", storage_kind::rocksdb}},
             "memory keeps nothing; disk also holds all records in memory; rocksdb does not");
  add_sync(app, flags->kept.sync);
  add_choice(app, "--sync-on", flags->kept.sync_where, {{"thread", sync_on::disk_thread}, {"loop", sync_on::caller}},
             "loop: less latency, but the node answers nothing while its disk is busy");
  add_size(app, "--retain-bytes,--retain", flags->kept.retain_bytes,
           "Log to keep for followers and watches that are behind");

  add_duration(app, "--poll-interval", config.timing.follower_poll_interval, "Between polls that find nothing");
  add_duration(app, "--backoff-base", config.timing.backoff_base, "The n-th retry waits this times 2^n");
  add_duration(app, "--backoff-max", config.timing.backoff_max, "The longest wait before a retry");
  add_duration(app, "--request-timeout", config.timing.request_timeout,
               "For connections, a silent peer and acknowledgements");
  return app;
}

void add_leader_flags(CLI::App& app, node_flags& flags) {
  add_repeated(app, "--follower", flags.followers, "ID=HOST:PORT[,...]", "Followers to expect while this node leads");
  add_parsed(
      app, "--min-followers", flags.config.min_followers,
      [&flags](std::string_view text) {
        flags.config.lowers_min_followers = true;
        return parse_number(text, 0, 1000);
      },
      "N", "Acknowledge a write when so many followers have it; by default as the last leader did");
}

}  // namespace

void add_node_commands(program& to) {
  auto flags = std::make_shared<node_flags>();
  flags->config.self_node = {"leader-1", "localhost:8080"};
  add_leader_flags(add_node_command(to, "leader", "Run a node that takes writes.",
                                    {"with metrics", "prkdb leader --data-dir leader --metrics 9091"}, flags),
                   *flags);

  flags = std::make_shared<node_flags>();
  flags->config.self_node = {"follower-1", "localhost:8081"};
  CLI::App& follower = add_node_command(
      to, "follower", "Run a node that copies a leader and answers reads.",
      {"with the least lag", "prkdb follower --data-dir follower --leader localhost:8080 --mode push"}, flags);
  add_option(follower, "--leader", flags->config.leader_address.emplace("localhost:8080"),
             "The leader, or the nodes that may lead")
      ->type_name("HOST:PORT[,...]")
      ->capture_default_str();
  add_choice(follower, "--mode", flags->config.mode,
             {{"pull", delivery::pull}, {"long_poll", delivery::long_poll}, {"push", delivery::push}},
             "How changes arrive");
  add_leader_flags(follower, *flags);

  flags = std::make_shared<node_flags>();
  CLI::App& member = add_node_command(to, "member", "Run a member of a cluster, which elects its leader.",
                                      {"the first of three",
                                       "prkdb member --id node-1 --data-dir node-1 --peer "
                                       "node-1=localhost:8080,node-2=localhost:8081,node-3=localhost:8082"},
                                      flags);
  member.get_option("--id")->required();
  add_repeated(member, "--peer", flags->members, "ID=HOST:PORT[,...]", "The founding members, this one too");
  add_flag(member, "--join", flags->config.joins, "Found no cluster: wait for 'prkdb members add'");
  to.prepare(member, [flags] {
    if (flags->members.empty() && !flags->config.joins)
      throw usage_error("--peer is required to found a cluster, or --join to be added to one");
  });
  add_duration(member, "--election-timeout", flags->config.timing.election_timeout,
               "A leader's silence before an election");
}

}  // namespace lockstep::prkdb
