// How a sequencer node reaches the other members' logs: to catch up, and to repair its own.
#pragma once

#include "lockstep/catchup/mend.hpp"
#include "lockstep/log/scrub_options.hpp"
#include "lockstep/sequencer/node_options.hpp"

namespace lockstep::sequencer::detail {

inline channel_options catch_up_hello(const node_options& options) {
  channel_options hello = options.channel;
  hello.cluster = options.cluster;
  hello.node = options.core.id;
  hello.purpose = catch_up_purpose;
  if (hello.idle_timeout == duration(0)) hello.idle_timeout = options.core.heartbeat_interval * 10;
  return hello;
}

template <environment Env>
awaitable<std::unique_ptr<basic_channel<Env>>> dial_member(Env& env, const node_options& options, node_id id) {
  const std::optional<address> where = address::parse(options.members.at(id));
  if (!where) throw system_error(errc::malformed, "the address of node " + std::to_string(id));
  channel_options hello = catch_up_hello(options);
  hello.expected_node = id;
  return dial_channel(env, *where, std::move(hello), options.connect_timeout);
}

inline std::string loss_text(const node_options& options) {
  return options.directory + " has lost records; the group refills this node. Check its disk";
}

/// How long a starting node waits for the copies of its damaged records.
inline duration repair_patience(const node_options& options) { return 10 * options.core.takeover_limit; }

/// @param options  must outlive the result.
template <environment Env>
mend_options<Env> mending_of(Env& env, const node_options& options) {
  mend_options<Env> made(options.directory);
  for (const node_id id : options.core.members) {
    if (id == options.core.id) continue;
    made.sources["node " + std::to_string(id)] = [&env, &options, id] { return dial_member(env, options, id); };
  }
  // A majority of complete logs has every delivered message. This node's last records may never have left it.
  if (options.core.quorum_acks) made.enough = std::min(options.core.members.quorum(), made.sources.size());
  made.names = {"snapshot", "log"};
  made.needs_last_record = false;
  made.patience = repair_patience(options);
  made.serves_at = address::parse(options.members.at(options.core.id));
  made.hello = catch_up_hello(options);
  made.hello.expects_node_certificate = true;  // no operator_rule guards this port
  made.on_damage = options.on_damage;
  return made;
}

/// @param options  must outlive the result.
template <environment Env>
scrub_options scrubbing_of(Env& env, const node_options& options, scrub_options made) {
  made.pause = options.scrub_pause;
  made.on_damage = options.on_damage;
  made.copies = [&env, &options] {
    log_copies all;
    for (const auto& [name, dial] : mending_of(env, options).sources) {
      all.push_back(std::make_shared<lockstep::detail::dialed_copy<Env>>(name, dial));
    }
    return all;
  };
  return made;
}

}  // namespace lockstep::sequencer::detail
