// cityhall leader and cityhall replica: the flags' way into node.hpp, and its log lines, status file and exit codes.
#include "cityhall/commands.hpp"
#include "cityhall/node.hpp"
#include "cityhall/status.hpp"
#include "kit/http/http_server.hpp"
#include "kit/logging.hpp"
#include "kit/progress.hpp"
#include "kit/run.hpp"

#include <asio/ip/host_name.hpp>

#include <filesystem>

namespace lockstep::cityhall {
namespace {

using namespace examples;
using logger = std::shared_ptr<spdlog::logger>;

std::optional<real::acceptor> listen(env& on, const std::string& host, std::optional<std::uint16_t> port) {
  if (!port) return std::nullopt;
  return listen_on(on, address(host, *port));
}

node_settings settings_of(env& on, const node_command& command) {
  node_settings made;
  made.options.directory = command.data_dir;
  made.options.leaders = command.leaders;
  made.options.log.sync = command.sync;
  made.options.log.segment_bytes = command.segment_bytes;
  made.options.snapshots.snapshot_after_records = command.snapshot_every;
  made.options.snapshots.snapshot_after_bytes = command.snapshot_every == 0 ? UINT64_MAX : command.segment_bytes;
  made.options.snapshots.keep_log_bytes = command.retain_bytes == 0 ? UINT64_MAX : command.retain_bytes;
  if (!command.leaders.empty()) made.id = command.id;
  if (command.on_divergence != "repair")
    made.rule = command.on_divergence == "stop" ? on_divergence::stop : on_divergence::replace;
  made.operators = command.operators;
  made.clients = listen(on, command.host, command.port);
  made.replicas = listen(on, command.host, command.replication_port);
  if (made.clients && made.replicas && made.clients->local_address().is_wildcard()) {  // names must differ
    made.options.address = address(asio::ip::host_name(), made.replicas->local_address().port).to_string();
    if (!command.leaders.empty())
      made.options.name = address(asio::ip::host_name(), made.clients->local_address().port).to_string();
  }
  return made;
}

/// Draws a bar on a terminal and logs periodically elsewhere, if the total exceeds `short_below`.
auto bar(const char* label, progress_unit unit, std::uint64_t short_below, const logger& log) {
  progress_options options;
  options.label = label;
  options.unit = unit;
  options.log = [log](const std::string& line) { log->info("{}", line); };
  return [=, shown = std::make_shared<std::optional<progress>>()](std::uint64_t done, std::uint64_t total) {
    if (!*shown && done < total && total > short_below) shown->emplace(options);
    if (*shown) (*shown)->update(done, total);
    if (done >= total) shown->reset();
  };
}

awaitable<void> open(node& self, const std::string& directory, spdlog::logger& log) {
  const recovery_report& report = self.replication().store().recovery();
  // Earlier versions set only the snapshot aside.
  if (!std::filesystem::exists(directory + "/history")) std::filesystem::create_directory(log_path(directory));
  try {
    co_await self.open();
  } catch (const std::system_error& error) {
    if (error.code() != errc::corrupt) throw;
    const bool is_log = report.verdict == log_verdict::corrupt;
    throw exit_error(exit_code::corruption,
                     (is_log ? "the log in " + log_path(directory) + " is " + describe_damage(report) : error.what()) +
                         "; nothing was deleted. Start it again while the other nodes run, which repair it. "
                         "If a leader still fails, start it on a copy of a replica's directory, or on a backup");
  }
  const kv_state& now = self.data().data();
  const auto counted = [](std::uint64_t count, const char* one, const char* many) {
    return fmt::format("{} {}", count, count == 1 ? one : many);
  };
  log.info("opened {} at epoch {} index {}: {}, {}, {}", directory, now.at().epoch, now.at().index,
           counted(now.counts().batches, "segment", "segments"), counted(now.counts().entries, "entry", "entries"),
           counted(now.pairs().size(), "key", "keys"));
}

monitored probes_of(node& self, const std::string& directory) {
  monitored made;
  made.not_ready = [&self] {
    const std::string now = self.clients().health();
    return now == healthy || now == "caught up" ? std::string() : now;
  };
  made.metrics = [&store = self.data()] {
    return metric_text("cityhall_applied_index", "The last record applied.", store.at().index) +
           metric_text("cityhall_keys", "The keys in the store.", store.data().pairs().size());
  };
  made.repairs = [&self] { return self.replication().repairs(); };
  made.directory = [directory] { return directory; };
  return made;
}

awaitable<void> serve_node(env& on, stop_signal& signal, const node_command& command) {
  const logger log = component_logger(command.leaders.empty() ? leader_role : replica_role);
  const data_directory data = open_data_directory(command.data_dir);
  std::error_code ec;
  const env::file_lock lock = on.lock(file_paths::join(data.path, file_paths::lock), ec);
  if (ec == errc::log_locked) throw data_dir_locked(command.data_dir, lock.holder_pid());
  if (ec) throw std::system_error(ec, "cannot lock data directory " + command.data_dir);
  for (const char* const foreign : {"layout", "identity", "order", "hard_state"}) {
    if (!std::filesystem::exists(file_paths::join(data.path, foreign))) continue;
    throw usage_error(command.data_dir + " holds another program's data; choose an empty directory");
  }
  co_await sync_names(on, file_paths::parent(data.path));
  command.operators.warn_if_open(on);
  node_settings settings = settings_of(on, command);
  std::vector<listening> ports;
  if (settings.clients) ports.push_back({"clients", settings.clients->local_address()});
  if (settings.replicas) ports.push_back({"replication", settings.replicas->local_address()});

  note_keeper note(on, command.data_dir);
  node_events events;
  events.info = [&log](const std::string& text) { log->info("{}", text); };
  events.warning = [&log](const std::string& text) { log->warn("{}", text); };
  events.health_changed = [&note] { note.write(); };
  events.position_changed = [&note] { note.changed(); };
  events.progress = bar("catching up", progress_unit::records, 1000, log);
  events.snapshot_progress = bar("taking the snapshot", progress_unit::bytes, std::uint64_t{1} << 20, log);
  node self(on, std::move(settings), events);
  co_await open(self, command.data_dir, *log);

  note.look = [&, led = epoch_t{0}](replica_note& now) mutable {
    const shipping_node& role = self.replication();
    if (role.leads() && std::exchange(led, role.latest().epoch) != role.latest().epoch) {
      log->info("leading with epoch {}; clients at {}, replicas at {}", led, ports[0].at.to_string(),
                ports[1].at.to_string());
    }
    now.role = self.clients().is_leader() ? leader_role : replica_role;
    now.id = command.id;
    now.leader = role.leader_address();
    now.health = self.clients().health();
    now.last_sync_ns = role.following().lag().last_contact.time_since_epoch().count();
  };
  note.write();
  if (!self.clients().is_leader()) log->info("replica {} follows {}", command.id, self.replication().leader_address());
  const auto http = announce_ready(on, ports, data, probes_of(self, command.data_dir), command.host, command.http);

  first_failure failure;
  const std::function<awaitable<void>()> close = [&self] { return self.close(); };
  co_await failure.of(note.keep_during(signal.run_until(self.run(), close)));
  co_await failure.of(self.close());
  note.write_end(failure);
  failure.rethrow();
  log->info("stopped at index {}", self.data().at().index);
}

}  // namespace

exit_code run_node(const node_command& command) {
  if (command.data_dir.empty()) throw usage_error("--data-dir is required");
  try {
    run_to_end([&](env& on, stop_signal& signal) { return serve_node(on, signal, command); });
  } catch (const std::system_error& error) {
    if (error.code() == errc::diverged) throw exit_error(exit_code::negative, error.what());
    if (error.code() != errc::log_failed) throw;
    throw exit_error(exit_code::failure, "the log in " + command.data_dir +
                                             " failed and accepts no more writes: " + error.what() +
                                             "; start it again when its disk and directory are repaired");
  }
  return exit_code::ok;
}

}  // namespace lockstep::cityhall
