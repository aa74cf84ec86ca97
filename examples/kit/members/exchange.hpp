// The rpc method that lists and changes the members of a Raft group. Structs are written as values (base/values.hpp).
#pragma once

#include <lockstep/base/address.hpp>
#include <lockstep/base/ids.hpp>
#include <lockstep/env/real.hpp>
#include <lockstep/frame/channel_options.hpp>

#include <string>
#include <vector>

namespace lockstep::members {

/// request → answer. The program's own methods have other numbers.
inline constexpr std::uint32_t members_method = 210;

/// The service that has the method.
struct service_name {
  std::string cluster;
  std::string purpose;
};

enum class verb : std::uint8_t {
  list,
  add,  ///< as a learner; for a member, changes its address
  promote,
  remove,
  note_removal,  ///< from a leader of release 0.2.0 to a node that it has removed
};

struct request {
  verb what = verb::list;
  node_id node = 0;
  std::string address;     ///< add only
  index_t index = 0;       ///< note_removal only: the configuration that excludes the node
  duration limit{};        ///< the node answers within this time
  bool is_direct = false;  ///< a follower answers itself, and does not forward the request to its leader
};

struct member {
  node_id id = 0;
  std::string address;
  bool votes = false;
  bool connected = false;  ///< to the reporting node
};

/// A group as one node sees it.
struct roster {
  node_id node = 0;
  std::uint64_t group = 0;  ///< 0: not known yet
  node_id leader = 0;       ///< 0: none is known
  epoch_t term = 0;
  index_t index = 0;  ///< of the configuration
  bool is_committed = false;
  bool is_member = false;  ///< false while the node waits to be added, and after its removal
  std::vector<member> all;
};

enum class verdict : std::uint8_t {
  ok,
  refused,    ///< nothing was changed
  no_leader,  ///< nothing was changed; the client may retry
  outcome_unknown,
  unreachable,  ///< this and the next come from ask(), not from a node
  unsupported,  ///< the node lacks the method
};

struct answer {
  verdict is = verdict::ok;
  std::string text;  ///< the reason, unless it is ok
  roster seen;       ///< empty if the node did not answer
};

/// Sends one request over a connection of its own. Takes at most `asked.limit`, and two seconds more to connect and to
/// receive the answer. Cancellation: throws operation_aborted.
/// @param member  the hello() of a node that forwards the request under its own id; null: it connects as a client.
awaitable<answer> ask(real::env& env, const service_name& service, const std::string& where, const request& asked,
                      const channel_options* member = nullptr);

}  // namespace lockstep::members
