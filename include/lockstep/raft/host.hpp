// Runs many Raft groups in one process.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/run_on.hpp"
#include "lockstep/mux/multiplexer.hpp"
#include "lockstep/raft/detail/host/thread.hpp"
#include "lockstep/raft/host_options.hpp"
#include "lockstep/raft/operators.hpp"
#include "lockstep/rpc/server.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <vector>

namespace lockstep::raft {

/// The part of basic_host that does not depend on the state machine's type.
/// Thread safety: none; use it on the environment's executor only. Call close() before the destructor, unless none of
/// its executors runs again. Only run() honours cancellation.
template <environment Env>
class basic_host_base {
 public:
  basic_host_base(const basic_host_base&) = delete;
  /// Does not close the groups: await close() first.
  virtual ~basic_host_base() { failures_->close(); }

  /// The server's handshake options: this machine's identity and its admission check. Valid while the host exists.
  [[nodiscard]] channel_options hello() const { return connections_->hello(); }
  /// Serves the other machines on `port`. Call it before the server runs; close the server before destroying the host.
  void serve_on(basic_server<Env>& port);
  /// Lets `lockstep-ctl --group N` operate each group, if the server has `methods` under replicated::client_purpose.
  /// See raft/operators.hpp. host_options::machines must include this machine.
  void serve_operators(rpc_service& methods, operator_options options = operator_options());

  /// Connects to the other machines, and waits until close(). Call it once.
  /// @throws the first failure that stopped a group; a system_error names the group. The other groups run until
  ///   close().
  ///
  /// Cancellation: returns normally.
  awaitable<void> run();
  /// Closes all groups and connections; pending calls end as with basic_node::close(). Idempotent.
  awaitable<void> close() { return closing_.run(close_parts()); }

  /// Opens or creates this machine's member of a group, which then runs. Add the groups after each start. A member
  /// whose files are damaged or gone is repaired from its group, with a new state machine.
  /// @param founders  as node_options::members; empty for a member that an existing group will add.
  /// @throws what basic_node::open() throws; invalid_argument if the group is here already.
  awaitable<void> add(group_number group, std::vector<node_id> founders);
  /// Closes this machine's member of a group, if there is one. Its files and the group's members stay as they are.
  /// The host forgets the group: if its folder is deleted, add() makes a new member.
  awaitable<void> remove(group_number group);

  /// As basic_node::propose(). The error is `closed` if the group is not running here.
  awaitable<outcome> propose(group_number group, bytes_view command, duration limit, std::uint64_t client_id = 0);

  /// Adds a machine or changes its address. Both machines of a pair need to know the other.
  void set_machine(node_id id, address endpoint) { connections_->set_machine(id, std::move(endpoint)); }
  /// Drops a machine's address, and closes the connection to it. The groups keep their members.
  void forget_machine(node_id id) { connections_->forget_machine(id); }
  /// The state of the connection to each other machine, for monitoring.
  [[nodiscard]] std::vector<mux::machine_status> machines() const { return connections_->status(); }
  /// Looks at every group, on its thread. It has no groups after close().
  awaitable<host_status> status();

 protected:
  using hosted = detail::hosted_node<Env>;

  basic_host_base(Env& env, host_options options, typename hosted::factory factory);
  awaitable<void> start(std::vector<Env*> threads);
  awaitable<error_code> with_hosted(group_number group, typename detail::host_thread<Env>::work work);

 private:
  [[nodiscard]] detail::host_thread<Env>& thread_of(group_number group) const {
    return *threads_[mux::lane_of(group, threads_.size())];
  }
  [[nodiscard]] mux::multiplexer_options connection_options();

  // detail/host/operators.hpp
  awaitable<void> answer_operator(const operator_options& rules, const rpc_request& in, rpc_reply& out);
  awaitable<void> send_backup(const operator_options& rules, const rpc_request& in, rpc_item_writer& out);
  awaitable<void> operate(group_number group, const typename detail::host_thread<Env>::work& use);
  [[nodiscard]] std::string address_of(node_id machine) const;
  void replace_addresses(std::string& encoded_changes) const;
  awaitable<void> close_parts();

  Env& env_;
  host_options options_;  // constant after start(), because all threads read it
  const typename hosted::factory make_;
  std::exception_ptr failure_;
  const typename detail::host_thread<Env>::failure_box failures_;
  std::unique_ptr<basic_journal<Env>> journal_;
  std::optional<mux::basic_multiplexer<Env>> connections_;
  std::vector<std::unique_ptr<detail::host_thread<Env>>> threads_;
  wait_list stopped_;
  close_once closing_;
  gate callers_;
};

/// One machine's members of many Raft groups. The groups share a connection to each other machine and a sync, send
/// nothing while they are idle, and are spread over threads. basic_host_base has most of the functions.
///
/// @code
///   raft::host_options options;
///   options.id = 1;
///   options.cluster = "orders";
///   options.directory = "/var/lib/orders";
///   options.machines = {{1, address("10.0.0.1:7101")}, {2, address("10.0.0.2:7101")}, {3, address("10.0.0.3:7101")}};
///   const real::env_threads threads(env, 4);
///   const auto host = co_await raft::host<kv>::open(env, options, threads.all());
///   group.spawn(serve(env, options.machines.at(1), *host));
///   for (raft::group_number number = 0; number < 1000; ++number) co_await host->add(number, founders);
///   ...
///   const raft::outcome done = co_await host->propose(17, command, 2s);
/// @endcode
///
/// Each group is a raft::node (raft/node.hpp), with that block's guarantees and limits. docs/groups.md has the costs.
///
/// Limits:
/// - The caller sends a command to the group's leader (outcome::leader). The host neither forwards nor retries it.
/// - Commands of different groups have no common order.
/// - A failure that would stop a node ends run(), whichever group it is in.
template <environment Env, state_machine Machine>
class basic_host : public basic_host_base<Env> {
 public:
  using node_type = basic_node<Env, Machine>;
  /// Returns a state machine in its initial state. It is called on the group's thread.
  using machine_factory = std::function<std::unique_ptr<Machine>(group_number)>;

  /// Locks the directory, and recovers the groups' logs from the journal.
  /// @param threads  the environments for the groups, which may include `env`; empty: only `env`. Group n runs on
  ///   number n modulo their count, which may change at each start. They must outlive the host.
  /// @param factory  empty: the default constructor.
  /// @throws system_error: invalid_argument, and what basic_journal::open() throws.
  static awaitable<std::unique_ptr<basic_host>> open(Env& env, host_options options, std::vector<Env*> threads = {},
                                                     machine_factory factory = {}) {
    std::unique_ptr<basic_host> made(new basic_host(env, std::move(options), std::move(factory)));
    co_await made->start(std::move(threads));
    co_return made;
  }

  /// Runs `work` on the group's thread, for reads, changes of members and all other calls of a node. It must not close
  /// the node, or keep the references. Closing the group waits for it. Its exception is passed on.
  /// @return no error; closed if the group is not running here.
  awaitable<error_code> with(group_number group, const std::function<awaitable<void>(node_type&, Machine&)>& work) {
    return this->with_hosted(group, [work](typename basic_host::hosted& found) {
      auto& its = static_cast<node_and_machine&>(found);
      return work(*its.node, *its.machine);
    });
  }

 private:
  struct node_and_machine final : detail::hosted_node<Env> {
    basic_node_base<Env>& engine() noexcept override { return *node; }
    std::unique_ptr<Machine> machine;
    std::unique_ptr<node_type> node;
  };

  basic_host(Env& env, host_options options, machine_factory make)
      : basic_host_base<Env>(env, std::move(options), node_factory(std::move(make))) {}

  static typename detail::hosted_node<Env>::factory node_factory(machine_factory make) {
    if constexpr (std::default_initializable<Machine>) {
      if (!make) make = [](group_number) { return std::make_unique<Machine>(); };
    }
    return [make = std::move(make)](Env& on, group_number group, node_options options) {
      auto made = std::make_unique<node_and_machine>();
      made->machine = make(group);
      made->node = detail::unopened_node(on, std::move(options), *made->machine);
      return made;
    };
  }
};

template <state_machine Machine>
using host = basic_host<real::env, Machine>;

}  // namespace lockstep::raft

#include "lockstep/raft/detail/host/host_impl.hpp"
#include "lockstep/raft/detail/host/operators.hpp"
