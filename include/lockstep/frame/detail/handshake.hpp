// A channel's handshake: the two sides exchange their identities, and each accepts or refuses the other.
#pragma once

#include "lockstep/frame/detail/channel_state.hpp"
#include "lockstep/frame/hello.hpp"

#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::detail {

/// A failed handshake, with a text that names the peer. If `reason_for_peer` is empty, no refusal is sent.
struct handshake_error {
  handshake_error(error_code what, std::string for_us, std::string for_peer = {})
      : code(what), text(std::move(for_us)), reason_for_peer(std::move(for_peer)) {}
  error_code code;
  std::string text;
  std::string reason_for_peer;
};

template <class State>
void send_hello(State& self, const channel_identity& ours, hello::step_t step, errc cause = {},
                std::string reason = {}) {
  hello message;
  message.step = step;
  message.node = ours.node;
  message.features = ours.features;
  message.cluster = ours.cluster;
  message.purpose = self.options.purpose;
  message.cause = cause;
  message.reason = std::move(reason);
  if (step == hello::step_t::offer) message.reason = ours.settings;
  if (self.reason_for_sender(0)) return;  // the next read reports the error
  encode_hello(self.raw_output(), message);
  self.write();
}

template <class State>
awaitable<decoded_hello> read_hello(State& self) {
  for (;;) {
    decoded_hello found = decode_hello(self.decoder.unread());
    if (found.is != verdict::need_more) {
      self.decoder.skip(found.bytes);
      co_return found;
    }
    if (self.receiving_ended()) self.throw_error(self.reason_for_receiver());
    self.start_read();
    parked waiter;
    co_await waiter.wait(self.executor, self.receiver);
    if (waiter.result()) self.throw_error(waiter.result());
  }
}

/// Returns an error if the hello is corrupt, is a refusal, or is not the expected step.
template <class State>
std::optional<handshake_error> find_fault(State& self, const decoded_hello& found, hello::step_t expected) {
  const std::string peer = "peer at " + self.peer.address;
  if (found.is == verdict::corrupt) {
    if (found.reason == errc::not_lockstep) {
      return handshake_error(found.reason, peer + " does not speak the lockstep protocol");
    }
    if (found.reason == errc::wrong_version) {
      const std::string theirs = std::to_string(found.message.version);
      const std::string ours = std::to_string(protocol_version);
      return handshake_error(found.reason, peer + " speaks protocol version " + theirs + ", this node " + ours,
                             "this node speaks protocol version " + ours + ", not " + theirs);
    }
    return handshake_error(found.reason, peer + " sent a broken hello", "broken hello");
  }
  if (found.message.step == hello::step_t::refusal) {
    return handshake_error(found.message.cause, peer + " refused the connection: " + found.message.reason);
  }
  if (found.message.step != expected) {
    return handshake_error(errc::malformed, peer + " sent an unexpected hello", "unexpected hello");
  }
  return std::nullopt;
}

/// Returns this side's reason to refuse the peer, if it has one.
template <class State>
std::optional<handshake_error> find_objection(State& self, const channel_identity& ours, const hello& theirs) {
  const std::string peer = "peer at " + self.peer.address;
  if (theirs.cluster != ours.cluster) {
    return handshake_error(errc::wrong_cluster,
                           peer + " belongs to cluster '" + theirs.cluster + "', this node to '" + ours.cluster + "'",
                           "this node belongs to cluster '" + ours.cluster + "', not '" + theirs.cluster + "'");
  }
  const std::string their_id = std::to_string(theirs.node);
  if (theirs.node != 0 && theirs.node == ours.node) {
    return handshake_error(errc::wrong_node, peer + " carries this node's own id " + their_id,
                           "this node carries id " + their_id + " too");
  }
  // If the stream authenticates the peer (TLS), the claimed id must match its certificate.
  if constexpr (requires { self.stream.may_be(theirs.node); }) {
    if (!self.stream.may_be(theirs.node)) {
      const std::string name = "'" + self.stream.certified_name() + "'";
      return handshake_error(errc::wrong_node,
                             peer + " claims to be node " + their_id + ", and its certificate names " + name,
                             "the certificate names " + name + ", not node " + their_id);
    }
  }
  if constexpr (requires { self.stream.may_be_node(); }) {
    if (self.options.expects_node_certificate && !self.stream.may_be_node()) {
      const std::string why = "names '" + self.stream.certified_name() + "', and a node's must name node-N";
      return handshake_error(errc::wrong_node, "the certificate of the " + peer + " " + why, "the certificate " + why);
    }
  }
  if (self.options.expected_node != 0 && theirs.node != self.options.expected_node) {
    const std::string expected = std::to_string(self.options.expected_node);
    return handshake_error(errc::wrong_node, peer + " is node " + their_id + ", not node " + expected,
                           "node " + expected + " was expected here, not node " + their_id);
  }
  if (self.options.admit) {
    if (auto refused = self.options.admit(self.peer)) {
      return handshake_error(refused->cause, "refused " + peer + ": " + refused->reason, refused->reason);
    }
  }
  return std::nullopt;
}

/// Sends the refusal, and reads until the peer closes. Closing a socket with unread bytes resets the connection, and
/// the peer would lose the refusal.
template <class State>
awaitable<void> refuse(State& self, const channel_identity& ours, const handshake_error& why) {
  if (!why.reason_for_peer.empty()) {
    const bool is_ours = is_lockstep_error(why.code);
    send_hello(self, ours, hello::step_t::refusal, is_ours ? static_cast<errc>(why.code.value()) : errc::remote_failure,
               why.reason_for_peer);
  }
  // An encrypted stream may still be writing the offer, and the refusal is queued after it.
  typename State::waiting_frame mark(self);
  error_code unsent;
  if (!self.reason_for_sender(0) && self.submit(mark)) {
    parked waiter;
    co_await waiter.wait(self.executor, mark.sender);
    unsent = waiter.result();
  }
  error_code ignored;
  shutdown_send(self.stream, ignored);
  while (!unsent && !self.receiving_ended()) {
    self.decoder.discard();
    self.start_read();
    parked waiter;
    co_await waiter.wait(self.executor, self.receiver);
    if (waiter.result()) break;
  }
  self.fail(why.code, why.text);
}

template <class State>
awaitable<void> shake_hands(State& self) {
  const auto limit = std::chrono::duration_cast<std::chrono::milliseconds>(self.options.handshake_timeout);
  self.set_limit(
      saturating_add(self.env.now(), self.options.handshake_timeout), errc::timed_out,
      "peer at " + self.peer.address + " did not finish the handshake within " + std::to_string(limit.count()) + " ms");
  channel_identity ours;
  ours.cluster = self.options.cluster;
  ours.node = self.options.node;
  ours.features = self.options.features;
  ours.settings = self.options.settings;
  if (!self.options.identify) send_hello(self, ours, hello::step_t::offer);
  const decoded_hello offer = co_await read_hello(self);
  std::optional<handshake_error> wrong = find_fault(self, offer, hello::step_t::offer);
  if (!wrong) {
    self.peer.node = offer.message.node;
    self.peer.features = offer.message.features;
    self.peer.cluster = offer.message.cluster;
    self.peer.purpose = offer.message.purpose;
    self.peer.settings = offer.message.reason;
    if constexpr (requires {
                    self.stream.is_encrypted();
                    self.stream.certified_name();
                  }) {
      if (self.stream.is_encrypted()) self.peer.certified_name = self.stream.certified_name();
    }
    if (self.options.identify) {
      if (std::optional<channel_identity> chosen = self.options.identify(self.peer)) ours = std::move(*chosen);
      send_hello(self, ours, hello::step_t::offer);
    }
    wrong = find_objection(self, ours, offer.message);
  }
  if (!wrong) {
    send_hello(self, ours, hello::step_t::acceptance);
    self.renew_limit(self.options.handshake_timeout);
    const decoded_hello answer = co_await read_hello(self);
    wrong = find_fault(self, answer, hello::step_t::acceptance);
  }
  if (wrong) {
    co_await refuse(self, ours, *wrong);
    self.throw_error(self.closed());
  }
  self.lift_limit();
  self.watch_silence();
}

}  // namespace lockstep::detail
