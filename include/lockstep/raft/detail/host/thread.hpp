// host_thread: the groups of a host that run on one executor. Opens, runs, reopens and closes their nodes.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/mux/lane.hpp"
#include "lockstep/raft/detail/host/known_groups.hpp"
#include "lockstep/raft/detail/host/leaders.hpp"
#include "lockstep/raft/heal.hpp"
#include "lockstep/raft/host_options.hpp"
#include "lockstep/raft/node.hpp"

#include <exception>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

namespace lockstep::raft::detail {

/// A node and its state machine, whose type is hidden.
template <environment Env>
class hosted_node {
 public:
  using factory = std::function<std::unique_ptr<hosted_node>(Env&, group_number, node_options)>;

  virtual ~hosted_node() = default;
  [[nodiscard]] virtual basic_node_base<Env>& engine() noexcept = 0;
};

/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class host_thread {
 public:
  using work = std::function<awaitable<void>(hosted_node<Env>&)>;
  using failure_box = std::shared_ptr<lockstep::detail::mailbox<std::exception_ptr>>;

  /// @param options, make  must outlive this. @param failures  receives the errors that stop a group.
  host_thread(Env& env, const host_options& options, const typename hosted_node<Env>::factory& make,
              failure_box failures);

  [[nodiscard]] const asio::any_io_executor& executor() const noexcept { return changed_.get_executor(); }
  [[nodiscard]] const mux::lane& lane() const noexcept { return lane_; }

  // See basic_host for these.
  awaitable<void> add(group_number number, std::vector<node_id> founders);
  awaitable<void> remove(group_number number);
  awaitable<error_code> with(group_number number, const work& use);
  awaitable<outcome> propose(group_number number, bytes_view command, duration limit, std::uint64_t client_id);
  awaitable<void> add_status(host_status& sum);
  awaitable<void> close();

 private:
  struct group {
    group(const asio::any_io_executor& executor, std::vector<node_id> first)
        : founders(std::move(first)), users(executor) {}
    const std::vector<node_id> founders;
    std::unique_ptr<hosted_node<Env>> node;
    bool is_open = false;  // the node takes new users
    bool is_removed = false;
    gate users;
  };

  [[nodiscard]] group* find_open(group_number number);
  [[nodiscard]] node_options options_of(group_number number, const group& of);
  awaitable<void> open(group_number number, group& unopened);
  awaitable<void> keep_running(group_number number, group& opened);
  awaitable<bool> run_until_closed(group_number number, group& opened);
  awaitable<void> close_group(group_number number);
  void note_absence(duration length);
  void forget(group_number number);
  awaitable<std::unique_ptr<any_channel>> connect(group_number number, node_id member);
  void accept(group_number number, std::unique_ptr<any_channel> from);
  static awaitable<void> serve(basic_node_base<Env>& node, gate::holder inside, std::unique_ptr<any_channel> from);
  void report(group_number number, const std::exception_ptr& failure);
  void warn(group_number number, const refill_begun& damage) const {
    if (options_.on_damage) options_.on_damage(number, warning_of(damage));
  }

  Env& env_;
  const host_options& options_;
  const typename hosted_node<Env>::factory& make_;
  const failure_box failures_;
  known_groups<Env> known_;
  mux::lane lane_;
  shared_thread<Env> appliers_{env_, [this](duration length) { note_absence(length); }};
  std::map<group_number, group> groups_;
  bool closed_ = false;
  wait_list changed_;  // a group has left groups_
  host_leaders<Env> leaders_;
  task_group tasks_;
};

template <environment Env>
host_thread<Env>::host_thread(Env& env, const host_options& options, const typename hosted_node<Env>::factory& make,
                              failure_box failures)
    : env_(env),
      options_(options),
      make_(make),
      failures_(std::move(failures)),
      known_(env, options.directory),
      lane_(env.get_executor(), options.id,
            [this](group_number number, std::unique_ptr<any_channel> from) { accept(number, std::move(from)); }),
      changed_(env.get_executor()),
      leaders_(env, options,
               [this](group_number number) {
                 group* const found = find_open(number);
                 return found ? &found->node->engine() : nullptr;
               }),
      tasks_(env.get_executor()) {}

// --- opening

template <environment Env>
awaitable<void> host_thread<Env>::add(group_number number, std::vector<node_id> founders) {
  if (closed_) throw system_error(errc::closed, "group " + std::to_string(number));
  const auto added = groups_.try_emplace(number, executor(), std::move(founders));
  if (!added.second) {
    throw system_error(generic_error(std::errc::invalid_argument),
                       "group " + std::to_string(number) + " is on this host already");
  }
  try {
    co_await open(number, added.first->second);
  } catch (...) {
    forget(number);
    throw;
  }
  tasks_.spawn(keep_running(number, added.first->second));
}

template <environment Env>
node_options host_thread<Env>::options_of(group_number number, const group& of) {
  node_options made = options_.group;
  made.core.id = options_.id;
  made.cluster = hosted_cluster(options_.cluster, number);
  made.directory = file_paths::join(options_.directory, hosted_folder(number));
  made.members.clear();
  for (const node_id id : of.founders) made.members[id] = hosted_address;
  made.connect = [this, number](node_id member) { return connect(number, member); };
  if (options_.on_damage)
    made.on_damage = [this, number](const std::string& text) { options_.on_damage(number, text); };
  return made;
}

// After refill_begun the next attempt starts empty, so it cannot find the same damage.
template <environment Env>
awaitable<void> host_thread<Env>::open(group_number number, group& unopened) {
  for (bool is_retry = false; !unopened.is_open; is_retry = true) {
    unopened.node.reset();
    unopened.node = make_(env_, number, options_of(number, unopened));
    unopened.node->engine().share_thread(appliers_);
    try {
      co_await known_.check(number, options_of(number, unopened));
      co_await unopened.node->engine().open_directory();
      known_.add(number);
      unopened.is_open = true;
    } catch (const refill_begun& damage) {
      if (is_retry) throw;
      warn(number, damage);
    }
  }
}

// --- running

template <environment Env>
awaitable<void> host_thread<Env>::keep_running(group_number number, group& opened) {
  try {
    for (;;) {
      const bool must_repair = co_await run_until_closed(number, opened);
      if (!must_repair || opened.is_removed) break;
      co_await open(number, opened);
    }
  } catch (...) {
    report(number, std::current_exception());
  }
  forget(number);
}

// Returns whether the node has found damage, and must be opened again.
template <environment Env>
awaitable<bool> host_thread<Env>::run_until_closed(group_number number, group& opened) {
  first_failure steps;
  basic_node_base<Env>& node = opened.node->engine();
  if (!opened.is_removed) co_await steps.of(node.run());
  opened.is_open = false;
  co_await steps.of(node.close());
  co_await opened.users.join();
  try {
    steps.rethrow();
  } catch (const refill_begun& damage) {
    warn(number, damage);
    co_return true;
  }
  co_return false;
}

template <environment Env>
void host_thread<Env>::report(group_number number, const std::exception_ptr& failure) {
  try {
    std::rethrow_exception(failure);
  } catch (const system_error& error) {
    std::string text = error.what();
    if (const std::string code = ": " + error.code().message(); text.ends_with(code))
      text.resize(text.size() - code.size());
    failures_->push(
        std::make_exception_ptr(system_error(error.code(), "group " + std::to_string(number) + ": " + text)));
  } catch (...) {
    failures_->push(failure);
  }
}

template <environment Env>
void host_thread<Env>::note_absence(duration length) {
  for (auto& [number, each] : groups_) {
    if (each.is_open) each.node->engine().note_absence(length);
  }
}

// A node calls this whenever it has no connection to that member.
template <environment Env>
awaitable<std::unique_ptr<any_channel>> host_thread<Env>::connect(group_number number, node_id member) {
  leaders_.on_connection_changed(number);
  std::unique_ptr<any_channel> made = co_await lane_.open(member, number);
  leaders_.on_connection_changed(number);
  co_return made;
}

template <environment Env>
void host_thread<Env>::accept(group_number number, std::unique_ptr<any_channel> from) {
  group* const to = find_open(number);
  if (!to) return;
  leaders_.on_connection_changed(number);
  tasks_.spawn(serve(to->node->engine(), gate::holder(to->users), std::move(from)));
}

template <environment Env>
awaitable<void> host_thread<Env>::serve(basic_node_base<Env>& node, [[maybe_unused]] gate::holder inside,
                                        std::unique_ptr<any_channel> from) {
  try {
    co_await node.serve_opened(*from);
  } catch (const system_error&) {
    // The other member opens a new subchannel.
  }
}

// --- calls

template <environment Env>
auto host_thread<Env>::find_open(group_number number) -> group* {
  const auto found = groups_.find(number);
  return found != groups_.end() && found->second.is_open ? &found->second : nullptr;
}

template <environment Env>
awaitable<error_code> host_thread<Env>::with(group_number number, const work& use) {
  group* const found = find_open(number);
  if (!found) co_return errc::closed;
  const gate::holder inside(found->users);
  co_await use(*found->node);
  co_return error_code();
}

template <environment Env>
awaitable<outcome> host_thread<Env>::propose(group_number number, bytes_view command, duration limit,
                                             std::uint64_t client_id) {
  outcome done;
  done.error = errc::closed;
  if (group* const found = find_open(number)) {
    const gate::holder inside(found->users);
    done = co_await found->node->engine().propose(command, limit, client_id);
  }
  co_return done;
}

template <environment Env>
awaitable<void> host_thread<Env>::add_status(host_status& sum) {
  constexpr std::size_t groups_per_turn = 100;
  for (auto next = groups_.begin(); next != groups_.end();) {
    const group_number number = next->first;
    if (next->second.is_open) {
      const node_status now = next->second.node->engine().status();
      ++sum.groups;
      sum.ready += now.not_ready.empty() ? 1 : 0;
      sum.led += now.core.role == role::leader ? 1 : 0;
      sum.repairs += now.repairs;
      if (sum.not_ready.empty() && !now.not_ready.empty()) {
        sum.not_ready = "group " + std::to_string(number) + ": " + now.not_ready;
      }
    }
    if (sum.groups % groups_per_turn == 0) co_await asio::post(executor(), use_awaitable);
    next = groups_.upper_bound(number);
  }
}

// --- closing

template <environment Env>
awaitable<void> host_thread<Env>::remove(group_number number) {
  co_await close_group(number);
  if (!groups_.contains(number)) co_await known_.remove(number);
}

template <environment Env>
awaitable<void> host_thread<Env>::close_group(group_number number) {
  const auto found = groups_.find(number);
  if (found == groups_.end()) co_return;
  group& leaving = found->second;
  leaving.is_removed = true;
  first_failure closing;
  if (leaving.is_open) {
    const gate::holder inside(leaving.users);
    co_await closing.of(leaving.node->engine().close());
  }
  const auto is_gone = [this, number] {
    const auto still = groups_.find(number);
    return still == groups_.end() || !still->second.is_removed;
  };
  (void)co_await changed_.wait_until(is_gone);
  closing.rethrow();
}

template <environment Env>
void host_thread<Env>::forget(group_number number) {
  groups_.erase(number);
  changed_.notify_all();
}

template <environment Env>
awaitable<void> host_thread<Env>::close() {
  closed_ = true;
  first_failure steps;
  co_await steps.of(leaders_.close());
  while (!groups_.empty()) co_await steps.of(close_group(groups_.begin()->first));
  co_await steps.of(tasks_.join());
  lane_.inbox()->close();
  steps.rethrow();
}

}  // namespace lockstep::raft::detail
