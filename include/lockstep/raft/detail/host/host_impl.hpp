// The bodies of raft/host.hpp.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/raft/host.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

namespace lockstep::raft {

// --- opening

template <environment Env>
basic_host_base<Env>::basic_host_base(Env& env, host_options options, typename hosted::factory factory)
    : env_(env),
      options_(std::move(options)),
      make_(std::move(factory)),
      failures_(std::make_shared<lockstep::detail::mailbox<std::exception_ptr>>(env.get_executor(),
                                                                                [this](const std::exception_ptr& why) {
                                                                                  if (!failure_) failure_ = why;
                                                                                  stopped_.notify_all();
                                                                                })),
      stopped_(env.get_executor()),
      closing_(env.get_executor()),
      callers_(env.get_executor()) {}

template <environment Env>
awaitable<void> basic_host_base<Env>::start(std::vector<Env*> threads) {
  constexpr std::size_t longest_name = max_cluster_bytes - std::string_view("/4294967295").size();
  if (options_.id == 0 || options_.cluster.size() > longest_name) {
    throw system_error(
        generic_error(std::errc::invalid_argument),
        "a host needs an id other than 0, and a cluster name of at most " + std::to_string(longest_name) + " bytes");
  }
  // The groups' logs may lack what only the journal has synced.
  lockstep::detail::directory_parts<Env> parts(env_, options_.directory);
  if ((parts.lists("journal") || parts.is_present("known")) && !parts.is_present("journal")) {
    throw parts.loss_of("journal", "Put it back, or replace this machine");
  }
  journal_ = co_await basic_journal<Env>::open(env_, options_.directory, options_.journal);
  co_await lockstep::detail::close_on_failure(parts.add("journal"), journal_->close());
  const std::string& warning = journal_->recovery().warning;
  if (!warning.empty() && options_.on_damage) options_.on_damage(0, warning);
  options_.directory = journal_->root();
  options_.group.log.journal = journal_.get();

  if (threads.empty()) threads.push_back(&env_);
  std::vector<typename mux::basic_multiplexer<Env>::inbox> lanes;
  for (Env* const each : threads) {
    threads_.push_back(std::make_unique<detail::host_thread<Env>>(*each, options_, make_, failures_));
    lanes.push_back(threads_.back()->lane().inbox());
  }
  connections_.emplace(env_, connection_options(), std::move(lanes));
}

template <environment Env>
mux::multiplexer_options basic_host_base<Env>::connection_options() {
  const node_options& group = options_.group;
  mux::multiplexer_options made;
  made.channel = group.channel;
  made.channel.cluster = options_.cluster;
  made.channel.node = options_.id;
  made.channel.features = process_features(env_.random());
  made.channel.purpose = options_.purpose;
  made.silence_limit = 2 * group.core.election_timeout;
  made.connect_timeout = group.connect_timeout;
  made.reconnect_least = group.reconnect_least;
  made.reconnect_most = group.reconnect_most;
  return made;
}

template <environment Env>
void basic_host_base<Env>::serve_on(basic_server<Env>& port) {
  constexpr std::size_t spare = 8;  // for later machines, and for connections that are being replaced
  port.on(options_.purpose, [this](basic_channel<Env>& from) { return connections_->serve(from); });
  port.reserve(options_.purpose, options_.machines.size() + spare);
}

// --- running

template <environment Env>
awaitable<void> basic_host_base<Env>::run() {
  const gate::holder inside(callers_);
  for (const auto& [id, where] : options_.machines) set_machine(id, where);
  const auto has_stopped = [this] { return failure_ || callers_.is_closed(); };
  (void)co_await stopped_.wait_until(has_stopped);
  if (failure_) std::rethrow_exception(failure_);
}

template <environment Env>
awaitable<void> basic_host_base<Env>::add(group_number group, std::vector<node_id> founders) {
  const gate::holder inside(callers_);
  if (callers_.is_closed()) throw system_error(errc::closed, "group " + std::to_string(group));
  detail::host_thread<Env>& on = thread_of(group);
  co_await run_on(on.executor(), on.add(group, std::move(founders)));
}

template <environment Env>
awaitable<void> basic_host_base<Env>::remove(group_number group) {
  const gate::holder inside(callers_);
  detail::host_thread<Env>& on = thread_of(group);
  if (!callers_.is_closed()) co_await run_on(on.executor(), on.remove(group));
}

template <environment Env>
awaitable<outcome> basic_host_base<Env>::propose(group_number group, bytes_view command, duration limit,
                                                 std::uint64_t client_id) {
  const gate::holder inside(callers_);
  detail::host_thread<Env>& on = thread_of(group);
  co_return co_await run_on(on.executor(), on.propose(group, command, limit, client_id));
}

template <environment Env>
awaitable<error_code> basic_host_base<Env>::with_hosted(group_number group,
                                                        typename detail::host_thread<Env>::work work) {
  const gate::holder inside(callers_);
  detail::host_thread<Env>& on = thread_of(group);
  co_return co_await run_on(on.executor(), on.with(group, work));
}

template <environment Env>
awaitable<host_status> basic_host_base<Env>::status() {
  const gate::holder inside(callers_);
  host_status sum;
  for (const auto& each : threads_) {
    if (!callers_.is_closed()) co_await run_on(each->executor(), each->add_status(sum));
  }
  if (sum.not_ready.empty()) co_return sum;
  // A group only waits for the shared connection, and does not learn why that fails.
  for (const mux::machine_status& each : machines()) {
    if (each.connected || each.trouble.empty()) continue;
    sum.not_ready += "; machine " + std::to_string(each.id) + ": " + lockstep::detail::without_controls(each.trouble);
  }
  co_return sum;
}

// --- closing

// The connections go first, so that the other machines elect new leaders while this one closes its files.
template <environment Env>
awaitable<void> basic_host_base<Env>::close_parts() {
  first_failure steps;
  callers_.close();
  stopped_.notify_all();
  co_await steps.of(connections_->close());
  for (const auto& each : threads_) co_await steps.of(run_on(each->executor(), each->close()));
  co_await callers_.join();
  co_await steps.of(journal_->close());
  steps.rethrow();
}

}  // namespace lockstep::raft
