// service: a replicated state with typed requests. The requests, the answers and the state are plain structs, whose
// encoding the compiler derives (base/values.hpp).
//
// @code
//   struct add { std::int64_t amount; };
//   struct get {};
//   struct account {
//     std::int64_t balance = 0;
//     std::int64_t apply(const add& wanted, const replicated::context&) { return balance += wanted.amount; }
//     std::int64_t read(const get&) const { return balance; }
//   };
//   using accounts = raft::service<account, add, get>;
//   const replicated::cluster cluster("accounts", {{1, "10.0.0.1:7101"}, {2, "10.0.0.2:7101"}, {3, "10.0.0.3:7101"}});
//
//   co_await accounts::member(env, cluster, 1);              // on each of the three machines
//
//   accounts::client client(env, cluster);                   // anywhere
//   const std::int64_t balance = co_await client.apply(add{5});
//   const std::int64_t now = co_await client.read(get{});
// @endcode
//
// `apply` changes the state, and must depend only on the state, the request and the context. Every member calls it once
// per request, in the same order. `read` runs on one member, after it has applied all earlier requests. If the state
// has `void session_ended(replicated::session_id, const replicated::context&)`, that is called when a client's session
// ends.
//
// A state can publish its changes. `client.watch()` returns them in order, and reports a gap if some may be missing:
//
// @code
//   struct balance_is { std::string owner; std::int64_t amount; };
//   struct accounts {
//     using change = balance_is;                             // what it publishes
//     ...
//     void apply(const add& wanted, const replicated::context&, replicated::publisher<balance_is>& out) {
//       ...
//       out.publish({wanted.owner, now}, wanted.owner);      // clients can filter by this topic
//     }
//   };
//
//   auto watch = client.watch("ann");
//   const auto next = co_await watch.next();                 // next.change is a std::optional<balance_is>
// @endcode
//
// Write sequencer::service or shipping::service to run the same service under another engine; see docs/engines.md.
// Each has a header of its own, such as lockstep/raft/service.hpp, which is faster to compile than this one.
//
// docs/service.md lists the state's other functions: for timers, rejections, and large states. docs/changing.md says
// which edits of a running service are safe; the members refuse most others.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/sequencer/service.hpp"
#include "lockstep/shipping/service.hpp"
