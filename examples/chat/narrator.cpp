#include "chat/narrator.hpp"

#include "kit/output.hpp"

#include <asio/post.hpp>

#include <utility>

namespace lockstep::chat {

void narrator::tell(const election::event& what, const std::string& why) {
  using is = election::event::what;
  switch (what.is) {
    case is::leader_lost:
      log_.failure->warn("Leader timeout!");
      log_.failure->info("node_{} is no longer followed: {}", what.node, why);
      break;
    case is::election_begun:
      // An election may take several attempts if other nodes campaign too.
      if (std::exchange(campaign_epoch_, what.epoch) != what.epoch) {
        log_.election->info("Starting election for term {}", what.epoch);
      }
      break;
    case is::became_leader: log_.election->info("Becoming coordinator for term {}", what.epoch); break;
    case is::leader_known: log_.node->info("New coordinator: node_{}, term={}", what.node, what.epoch); break;
    case is::stepped_down: log_.node->warn("No longer leads term {}: {}", what.epoch, why); break;
  }
}

void narrator::suspect(node_id leader, const election::suspicion& why) {
  log_.failure->debug("node_{} is suspected: {}", leader, election::describe(why));
}

void narrator::received(const election::message& of) {
  if (of.type == election::message_type::heartbeat) {
    log_.failure->debug("Heartbeat received from leader, term={}", of.epoch);
  } else if (of.type == election::message_type::coordinator && std::exchange(coordinator_of_, of.epoch) != of.epoch) {
    log_.election->info("Received COORDINATOR from node_{}", of.from);
  }
}

void narrator::sent(const election::message& of) {
  if (of.type != election::message_type::heartbeat || (*heartbeats_)++ != 0) return;
  asio::post(executor_, [count = heartbeats_, log = log_.failure] {
    log->debug("Sent heartbeat to {} peers", std::exchange(*count, 0));
  });
}

void narrator::sent(const membership::message& of) {
  const std::string to = examples::escape(of.to.to_string());
  if (of.type == membership::message_type::join && !std::exchange(joins_, true)) {
    log_.membership->info("Attempting to join...");
  } else if (of.type == membership::message_type::join_ack && acknowledged_.insert(to).second) {
    log_.membership->info("Sent JOIN_ACK to {}", to);
  }
}

void narrator::hear_of_connection(const mesh_event& what) {
  const std::string text = examples::escape(what.text);  // it may quote a peer
  switch (what.is) {
    case mesh_event::what::connected: log_.node->debug("{}", text); break;
    case mesh_event::what::lost:
      acknowledged_.erase(examples::escape(what.where.to_string()));
      log_.node->info("{}", text);
      break;
    case mesh_event::what::unreachable: log_.node->warn("{}", text); break;
  }
}

}  // namespace lockstep::chat
