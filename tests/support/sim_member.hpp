// A cluster member on a simulated machine, assembled as in a program: a mesh, its server, an elector and, if nodes join
// and leave, a membership node.
#pragma once

#include "lockstep/election/node.hpp"
#include "lockstep/membership/node.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sim/simulation.hpp"

#include <exception>
#include <map>
#include <memory>
#include <optional>
#include <utility>

namespace lockstep::test {

struct member_options {
  member_options() {}

  mesh_options mesh;
  election::elector_options elector;
  std::map<node_id, address> members;                  ///< the mesh's initial members
  std::optional<membership::node_options> membership;  ///< empty: the members are fixed
  std::function<void(const mesh_event&)> on_mesh_event;
};

/// One incarnation of the member's process.
class sim_member {
 public:
  static constexpr std::uint16_t port = 5001;

  sim_member(sim::env& on, member_options options) : env(on), options_(std::move(options)), mesh(on, options_.mesh) {}
  sim_member(const sim_member&) = delete;
  ~sim_member() {
    if (seen_at_) *seen_at_ = nullptr;
  }

  /// The simulated node's main coroutine. @param seen_at  points here while the process takes part.
  static awaitable<void> live(sim::env& on, member_options options, sim_member*& seen_at) {
    sim_member self(on, std::move(options));
    co_await self.open();
    self.seen_at_ = &seen_at;
    seen_at = &self;
    task_group running(on.get_executor());
    running.spawn(self.server->run());
    running.spawn(self.elector->run());
    if (self.membership) running.spawn(self.belong());
    self.mesh.set_members(self.options_.members);
    std::exception_ptr failure;
    try {
      co_await running.join();
    } catch (...) {
      failure = std::current_exception();
    }
    co_await self.close();
    co_await self.closers_.join();  // a test may be inside close() too
    if (failure) std::rethrow_exception(failure);
  }

  awaitable<void> close() {
    const gate::holder inside(closers_);
    if (membership) co_await membership->close();
    co_await elector->close();
    co_await server->close();
    co_await mesh.close();
  }

  sim::env& env;

 private:
  // A node stops once it has left.
  awaitable<void> belong() {
    co_await membership->run();
    co_await close();
  }

  awaitable<void> open() {
    if (options_.on_mesh_event) mesh.on_event(options_.on_mesh_event);
    elector = co_await election::basic_elector<sim::env>::open(env, options_.elector, mesh);
    if (options_.membership) membership.emplace(env, *options_.membership, mesh, *elector);
    server_options serving;
    serving.channel = mesh.hello();
    error_code ec;
    server.emplace(env, env.listen(address("0.0.0.0", port), ec), serving);
    if (ec) throw system_error(ec, "cannot listen");
    server->on(options_.mesh.purpose, [this](basic_channel<sim::env>& from) { return mesh.serve(from); });
  }

  member_options options_;
  sim_member** seen_at_ = nullptr;
  gate closers_{env.get_executor()};

 public:
  basic_mesh<sim::env> mesh;
  std::unique_ptr<election::basic_elector<sim::env>> elector;
  std::optional<membership::basic_node<sim::env>> membership;
  std::optional<basic_server<sim::env>> server;
};

}  // namespace lockstep::test
