// A replicated service whose clients find the leader, open sessions and retry commands on their own. Each deposit
// counts once despite crashes, and a client reports an unknown outcome. Watchers receive each deposit once and in
// order, or a gap. A client's calls overlap, so they travel in batches, and some are cancelled.
#include "scenarios.hpp"

#include "lockstep/raft/service.hpp"

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <vector>

namespace lockstep::scenarios {
namespace service_clients_scenario {

struct deposit {
  std::uint64_t account = 0;
  std::uint64_t slip = 0;  // identifies the call
};
struct receipt {
  std::uint64_t balance = 0;
  std::uint64_t slip = 0;
};
struct balance {
  std::uint64_t account = 0;
};

struct deposits {};  // how many there were
struct deposited {
  std::uint64_t account = 0;
  std::uint64_t balance = 0;
  std::uint64_t number = 0;  // counts the deposits into all accounts
  raft::log_time time{};
  friend bool operator==(const deposited&, const deposited&) = default;
};

// The record that has applied each slip, on any member. It belongs to the thread's current run.
thread_local std::map<std::uint64_t, index_t>* applied_slips = nullptr;

struct bank {
  using change = deposited;
  std::map<std::uint64_t, std::uint64_t> accounts;
  std::map<raft::session_id, std::uint64_t> customers;  // the last account of each session
  std::uint64_t count = 0;

  receipt apply(const deposit& made, const raft::context& now, raft::publisher<deposited>& out) {
    const bool is_once = applied_slips->emplace(made.slip, now.at.index).first->second == now.at.index;
    sim::simulation::require(is_once, "a deposit was applied twice");
    customers[now.session] = made.account;
    const std::uint64_t balance = ++accounts[made.account];
    out.publish({made.account, balance, ++count, now.time}, std::to_string(made.account));
    return {balance, made.slip};
  }
  std::uint64_t read(const deposits&) const { return count; }
  std::uint64_t read(const balance& of) const {
    const auto found = accounts.find(of.account);
    return found == accounts.end() ? 0 : found->second;
  }
  void session_ended(raft::session_id gone, const raft::context&) { customers.erase(gone); }
};
using banking = raft::service<bank, deposit, balance, deposits>;

// The scenario's model of an account. A client abandons it after an unknown outcome, so the counts stay exact.
struct account {
  std::uint64_t number = 0;
  std::uint64_t made = 0;      // deposits, also those under way
  std::uint64_t answered = 0;  // deposits that were acknowledged
};

struct known {
  explicit known(const raft::cluster& group) : of(group) {}
  raft::cluster of;
  raft::node_options options;
  raft::session_limits session;
  duration patience = 5s;
  std::uint64_t accounts = 0;
  std::uint64_t slips = 0;
  std::map<std::uint64_t, index_t> applied;    // see applied_slips
  std::vector<std::uint64_t> refused;          // slips whose clients were told that nothing was changed
  std::uint64_t most_calls = 3;                // of one client at a time
  std::vector<std::uint64_t> answers;          // the responses of each client and the events of each watcher
  std::map<std::uint64_t, deposited> watched;  // by number; all watchers must agree
};

raft::client_options at_one_member(sim::env& on, const known& in) {
  raft::client_options options;
  options.members = {address(in.of.members.at(1 + on.random() % in.of.members.size()))};
  return options;
}

struct customer {
  customer(sim::env& on, known& in, std::uint64_t which, const raft::client_options& options)
      : env(on), group(in), number(which), client(on, in.of, options), reader(on, in.of, at_one_member(on, in)) {
    open_account();
  }

  void open_account() {
    mine = std::make_shared<account>();
    mine->number = ++group.accounts;
  }

  awaitable<void> make_deposit(std::uint64_t slip) {
    const std::shared_ptr<account> into = mine;
    deposit one;
    one.account = into->number;
    one.slip = slip;
    ++into->made;
    const duration patience = env.random() % 4 == 0 ? group.patience / 50 : group.patience;
    const std::uint64_t least = into->answered;
    const receipt got = co_await client.apply(one, patience);
    sim::simulation::require(got.slip == one.slip, "a call got the answer of another one");
    const std::uint64_t now = got.balance;
    sim::simulation::require(least < now && now <= into->made, "an account has " + std::to_string(now) + " after " +
                                                                   std::to_string(into->made) + " deposits, of which " +
                                                                   std::to_string(least) + " were answered before");
    ++into->answered;
  }

  awaitable<void> look() {
    const std::shared_ptr<account> at = mine;
    balance asked;
    asked.account = at->number;
    const std::uint64_t least = at->answered;
    banking::client<sim::env>& by = env.random() % 2 == 0 ? client : reader;
    const std::uint64_t now = co_await by.read(asked, group.patience);
    sim::simulation::require(least <= now && now <= at->made, "a balance is not what was deposited");
  }

  awaitable<void> do_something() {
    const std::shared_ptr<account> with = mine;
    const std::uint64_t slip = ++group.slips;
    const bool deposits = env.random() % 3 != 0;
    try {
      if (deposits) {
        co_await make_deposit(slip);
      } else {
        co_await look();
      }
      ++group.answers[number];
      co_return;
    } catch (const system_error& error) {
      const bool is_doubtful =
          error.code() == errc::timed_out || error.code() == errc::session_lost || is_cancelled(error.code());
      const bool is_refused = error.code() == errc::not_leader ||
                              error.code() == errc::remote_failure ||  // a full disk
                              error.code() == errc::overloaded;
      if (!is_doubtful && !is_refused)
        throw std::runtime_error(std::string("a client got an unexpected error: ") + error.what());
      if (deposits && is_refused) --with->made;
      if (deposits && is_refused) group.refused.push_back(slip);
      if (deposits && is_doubtful && mine == with) open_account();
    }
  }

  awaitable<void> do_and_give_up() {
    task_group doing(env.get_executor());
    doing.spawn(do_something());
    co_await sleep_for(env, std::chrono::microseconds(env.random() % 5000));
    doing.cancel();
    co_await doing.join();
  }

  sim::env& env;
  known& group;
  const std::uint64_t number;
  banking::client<sim::env> client;
  banking::client<sim::env> reader;  // it does not move to the leader
  std::shared_ptr<account> mine;
};

awaitable<void> visit(sim::env& on, known& in, std::uint64_t number) {
  for (;;) {
    raft::client_options options = on.random() % 2 == 0 ? at_one_member(on, in) : raft::client_options();
    options.session = in.session;
    customer self(on, in, number, options);
    while (on.random() % 30 != 0) {
      task_group together(on.get_executor());
      for (std::uint64_t count = 1 + on.random() % in.most_calls; count != 0; --count) {
        together.spawn(on.random() % 32 == 0 ? self.do_and_give_up() : self.do_something());
      }
      co_await together.join();
      co_await sleep_for(on, std::chrono::milliseconds(on.random() % 200));
    }
    if (on.random() % 2 == 0) co_await self.client.close();
  }
}

// Watches all deposits, or those into one account.
struct watcher {
  watcher(sim::env& on, known& in, std::uint64_t which, const raft::client_options& options)
      : env(on),
        group(in),
        number(which),
        account(on.random() % 2 == 0 ? 0 : std::max<std::uint64_t>(in.accounts, 1)),
        client(on, in.of, options),
        watch(client.watch(account == 0 ? "" : std::to_string(account))) {}

  // Reads the current state to recover from a gap.
  awaitable<void> read_state() {
    balance one;
    one.account = account;
    const deposits all;
    try {
      if (account != 0) {
        const auto [now, index] = co_await client.read_at(one, group.patience);
        last = now;
        at = index;
      } else {
        const auto [now, index] = co_await client.read_at(all, group.patience);
        last = now;
        at = index;
      }
    } catch (const system_error& error) {
      if (is_cancelled(error.code())) throw;
    }
  }

  void take(index_t index, const deposited& received) {
    if (account == 0) ++group.answers[number];
    const auto [known, is_new] = group.watched.emplace(received.number, received);
    sim::simulation::require(is_new || known->second == received, "two watchers received different deposits");
    const std::uint64_t now = account == 0 ? received.number : received.balance;
    if (last && index <= at) {  // it was in the state that was read
      sim::simulation::require(now <= *last, "a watch reported a deposit that a later state does not have");
      return;
    }
    sim::simulation::require(!last || now == *last + 1, "a watch reported deposit " + std::to_string(now) + " after " +
                                                            std::to_string(last.value_or(0)) + ", without a gap");
    last = now;
    at = index;
  }

  awaitable<raft::watched<deposited>> next() {
    try {
      co_return co_await watch.next();
    } catch (const system_error& error) {
      if (is_cancelled(error.code())) throw;
      throw std::runtime_error(std::string("a watch has ended: ") + error.what());
    }
  }

  awaitable<void> run() {
    for (;;) {
      if (must_read) {
        last.reset();
        co_await read_state();
        must_read = false;
      }
      const raft::watched<deposited> next = co_await this->next();
      sim::simulation::require(next.index >= received_up_to, "a watch went back");
      received_up_to = next.index;
      must_read = !next.change;
      if (next.change) take(next.index, *next.change);
      if (account != 0) ++group.answers[number];  // count gaps too: the account may be abandoned
    }
  }

  sim::env& env;
  known& group;
  const std::uint64_t number;
  const std::uint64_t account;  // 0: all
  banking::client<sim::env> client;
  raft::detail::typed_watch<sim::env, deposited> watch;
  bool must_read = false;
  std::optional<std::uint64_t> last;  // the latest known deposit; empty after a gap
  index_t at = 0;                     // the record of that, or of the state that was read
  index_t received_up_to = 0;
};

awaitable<void> look_on(sim::env& on, known& in, std::uint64_t number) {
  for (;;) {
    watcher self(on, in, number, at_one_member(on, in));
    const std::uint64_t longest_ms = self.account == 0 ? 20'000 : 2'000;
    for (std::uint64_t interruptions = on.random() % 3;; --interruptions) {
      task_group watching(on.get_executor());
      watching.spawn(self.run());
      co_await sleep_for(on, std::chrono::milliseconds(on.random() % longest_ms));
      watching.cancel();  // cancelling must lose no change
      co_await watching.join();
      if (interruptions == 0) break;
    }
  }
}

void served_again(sim::simulation& of, known& in, const std::string& when) {
  const std::vector<std::uint64_t> before = in.answers;
  const auto all_served = [&] {
    return std::equal(before.begin(), before.end(), in.answers.begin(),
                      [](std::uint64_t then, std::uint64_t now) { return now >= then + 5; });
  };
  sim::simulation::require(of.in().run_until(all_served, 60s), "a client was not served for 60 s " + when);
}

// Leases depend on this. The factor leaves room for monotonic clocks that drift.
void require_log_time_ignores_wall_clocks(sim::simulation& of, const known& in) {
  if (in.watched.empty()) return;
  const duration logged = in.watched.rbegin()->second.time - in.watched.begin()->second.time;
  sim::simulation::require(logged <= 2 * of.in().elapsed(), "log time has jumped ahead");
}

void run(sim::simulation& of) {
  sim::random_stream random = of.random("service");
  std::map<node_id, std::string> members;
  for (node_id id = 1; id <= 3; ++id) members[id] = "n" + std::to_string(id) + ":7000";
  const auto owner = std::make_shared<known>(raft::cluster("bank", members));
  known& in = *owner;
  of.keep(owner);
  applied_slips = &in.applied;
  in.options.log = drawn_log_options(of.random("log options"));
  in.options.log.max_unsynced_bytes = 16U << 20;
  in.options.snapshot_after_bytes = std::uint64_t{500} << random.below(6);
  in.options.keep_log_bytes = 0;
  in.options.core.election_timeout = std::chrono::milliseconds(300 + random.below(1000));
  in.options.core.heartbeat_interval = in.options.core.election_timeout / 10;
  in.patience = std::chrono::milliseconds(500 + random.below(20'000));
  if (random.chance(0.5)) in.session.max_sessions = 2;  // fewer than there are clients
  if (random.chance(0.5)) in.session.expiry_ns = 2'000'000'000;
  in.session.window = static_cast<std::uint32_t>(1 + random.below(12));
  if (random.chance(0.4)) in.most_calls = 8;
  const std::size_t clients = 1 + random.below(4);
  const std::size_t watchers = 1 + random.below(2);
  in.answers.resize(clients + watchers);
  for (const auto& [id, where] : members) {
    of.add("n" + std::to_string(id),
           [&in, id = id](sim::env& on) { return banking::member(on, in.of, id, "/bank", in.options); });
  }
  for (std::uint64_t i = 0; i < clients; ++i) {
    of.add("client" + std::to_string(i + 1), [&in, i](sim::env& on) { return visit(on, in, i); });
  }
  for (std::uint64_t i = clients; i < in.answers.size(); ++i) {
    of.add("watcher" + std::to_string(i + 1), [&in, i](sim::env& on) { return look_on(on, in, i); });
  }
  sim::fault_plan_options faults;
  faults.lasts = 30s;
  of.chaos(faults);
  of.calm();
  served_again(of, in, "after all faults");
  for (const std::uint64_t slip : in.refused) {
    sim::simulation::require(!in.applied.contains(slip), "a deposit was applied, but its client was told otherwise");
  }
  require_log_time_ignores_wall_clocks(of, in);
}

}  // namespace service_clients_scenario

sim::scenario service_clients() {
  return {"service_clients", "clients of a replicated service, each of whose commands counts once",
          &service_clients_scenario::run};
}

}  // namespace lockstep::scenarios
