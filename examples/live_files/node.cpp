#include "live_files/node.hpp"

#include "kit/doorkeeper.hpp"
#include "kit/logging.hpp"
#include "kit/output.hpp"
#include "kit/readiness_log.hpp"

#include <lockstep/async/first_failure.hpp>

#include <filesystem>

namespace lockstep::live_files {

using namespace std::chrono_literals;

node::node(real::env& env, node_options options, std::shared_ptr<spdlog::logger> log)
    : env_(env),
      options_(std::move(options)),
      log_(std::move(log)),
      users_(open_posix_folder(options_.folder, syncing_)),
      store_(open_posix_folder(options_.store, syncing_)),
      self_(env, options_, *users_, *store_),
      watcher_(env.get_executor(), options_.folder, self_.space().look_at,
               [this] {
                 log_->warn("the system dropped events: looking at everything again");
                 self_.look_at_everything();
               }),
      looking_(env.get_executor()) {
  workspace& space = self_.space();
  space.watch = std::bind_front(&watcher::add, &watcher_);
  space.on_refill = [this](const std::string& why) {
    log_->warn("{} is {}: no file counts as deleted; missing files are restored", options_.folder, why);
  };
  space.on_widened = [this](const std::string& path) {
    log_->warn("{} has wider permissions after a merge than it had on one node; check them, also under a new name",
               examples::escape(path));
  };
  space.on_set_aside = [this](const std::string& path, const std::string& to) {
    log_->warn("{} was in a folder that another node deleted; it is now {}", examples::escape(path),
               examples::escape(options_.store + "/" + to));
  };
}

awaitable<std::unique_ptr<node>> node::open(real::env& env, node_options options, std::shared_ptr<spdlog::logger> log) {
  real::acceptor acceptor = examples::listen_on(env, options.listen);
  options.syncs = options.sync == sync_policy::always;
  std::unique_ptr<node> made(new node(env, options, log));

  raft::node_options joining;
  joining.cluster = options.cluster;
  joining.directory = options.state + "/raft";
  joining.members = options.peers;
  joining.log.sync = options.sync;
  joining.on_damage = examples::warn_of_damage;
  replicated::member_options with;
  with.operators = options.operators;
  const std::string journal = options.state + "/seen";
  if (std::filesystem::exists(joining.directory + "/log") && std::filesystem::is_empty(journal))
    log->warn("{} is missing: no file counts as deleted, and one that differs becomes a conflict copy", journal);
  co_await made->self_.open(joining, journal, with);
  made->logged_deletions_ = made->self_.space().known.upto();
  made->serve_members();
  made->serve_status();
  server_options serving;
  serving.channel = made->self_.member().hello();
  serving.drain_timeout = 1s;
  serving.on_event = examples::refusal_logger(log);
  made->server_ = std::make_unique<server>(env, std::move(acceptor), std::move(serving));
  made->self_.member().serve_on(*made->server_);
  co_return made;
}

void node::serve_members() {
  registrar_.emplace(env_, self_.member().node(), members::service_name{options_.cluster, replicated::client_purpose},
                     log_);
  registrar_->why_not_promote = std::bind_front(&node::why_not_promote, this);
  registrar_->serve_on(self_.member().service(), options_.operators);
  self_.space().on.is_removed = [this] { return registrar_->is_removed(); };
}

awaitable<void> node::run() {
  looking_.spawn(registrar_->run());
  looking_.spawn(watcher_.run());
  looking_.spawn(keep_looking());
  looking_.spawn(log_leaders());
  task_group running(env_.get_executor());
  running.spawn(server_->run());
  running.spawn(self_.run());
  running.spawn(looking_.join_passing_cancellation());
  co_await running.join_passing_cancellation();
}

awaitable<void> node::close() {
  looking_.cancel();
  first_failure failure;
  co_await failure.of(looking_.join());
  co_await failure.of(self_.close());
  log_deletions();
  co_await failure.of(server_->close());
  failure.rethrow();
}

awaitable<void> node::log_leaders() {
  for (node_id before = 0;;) {
    const node_id leads = self_.member().node().core().leader();
    if (leads != before && leads != 0) log_->info("node {} leads", leads);
    before = leads;
    if (const std::error_code ended = co_await self_.member().node().changed(time_point::max())) co_return;
  }
}

void node::log_conflicts() {
  constexpr std::size_t most_lines = 20;
  const std::set<std::string>& now = self_.space().files.all().conflicts();
  if (now == logged_conflicts_) return;
  std::size_t lines = 0;
  for (const std::string& path : now) {
    if (logged_conflicts_.contains(path) || ++lines > most_lines) continue;
    log_->warn("conflict: another edit has kept the name; this one is {}", examples::escape(path));
  }
  logged_conflicts_ = now;
}

void node::log_lagging_journal() {
  const bool lags = !self_.space().known.is_written();
  if (std::exchange(has_logged_lag_, lags) || !lags) return;
  log_->warn("{}/seen has no room for the last changes: edits from and to this node wait until it has", options_.state);
}

void node::log_deletions() {
  const index_t logged = logged_deletions_;
  for (const deletion_run& each : self_.space().files.deleted()) {
    if (each.last > logged && each.is_mass()) log_->warn("{}", describe(each));
    logged_deletions_ = std::max(logged_deletions_, each.last);
  }
}

/// Polls if the system has too few watches, and sweeps for changes without an event, such as writes to a mapping.
awaitable<void> node::keep_looking() {
  bool has_told = false;
  std::string last_trouble;
  examples::readiness_log readiness(log_);
  real::env::timer timer(env_);
  for (std::uint64_t seconds = 2;; seconds += 2) {
    timer.expires_after(2s);
    if (const std::error_code ended = co_await timer.wait()) co_return;
    const std::string now = fault();
    const bool is_news = std::exchange(last_trouble, now) != now;
    if (is_news && !now.empty()) log_->error("{}", now);
    if (now.empty()) readiness.look(not_ready(), env_.now());
    if (watcher_.is_incomplete() && !std::exchange(has_told, true)) log_->warn(watcher::too_few_watches);
    log_conflicts();
    log_deletions();
    log_lagging_journal();
    // A poll that is still running is not started over.
    const bool polls = watcher_.is_incomplete() && self_.to_send() < most_edits;
    const sweep why = polls || is_news ? sweep::missed_hints : sweep::routine;
    if (users_->is_there() && (why != sweep::routine || seconds % 60 == 0)) self_.look_at_everything(why);
  }
}

}  // namespace lockstep::live_files
