// Moves a snapshot from the leader to a follower that needs records which the leader has compacted.
//
//   snapshot_sender                snapshot_recipient
//   offer            ──>
//                    <──           accepted, with the offset to start from; or refused; or done
//   chunk, chunk ... ──>
//                    <──           done, after the installation
#pragma once

#include "lockstep/frame/any_channel.hpp"
#include "lockstep/raft/codec.hpp"
#include "lockstep/raft/detail/node/snapshots.hpp"

#include <array>
#include <memory>
#include <optional>

namespace lockstep::raft::detail {

/// The leader's side, for one follower.
template <environment Env>
class snapshot_sender {
 public:
  snapshot_sender(node_context<Env>& context, node_snapshots<Env>& snapshots, node_id follower)
      : node_(context), snapshots_(snapshots), follower_(follower) {}

  /// Whether send() has a snapshot. If not, it makes one due.
  bool prepare(index_t least) {
    return snapshots_.unfinished_for(follower_, least) || snapshots_.prepare_sending(least);
  }
  /// Continues a transfer, or sends the newest snapshot. Reports only a failure to the core, which learns of success
  /// from the follower's acknowledgement. If a snapshot must be taken first, it only waits for a change.
  /// @param least  the snapshot must cover this record.
  awaitable<void> send(any_channel& over, index_t least);
  /// Takes an `accepted`, `refused` or `done` frame, from any connection with the follower.
  void on_reply(const frame_view& frame);

 private:
  struct reply {
    snapshot_frame kind = snapshot_frame::refused;
    std::uint64_t checksum = 0;
    std::uint64_t offset = 0;
  };

  [[nodiscard]] byte_buffer encode_offer(const snapshot_info& info) const;
  void give_up() {
    snapshots_.laggards().forget(follower_);
    node_.core_for_step().snapshot_failed(follower_);
    node_.notify_changed();
  }
  [[nodiscard]] bool is_wanted() const {
    const progress* const known = node_.stopped() ? nullptr : node_.core().progress_of(follower_);
    return known && known->state() == progress::state_t::snapshot;
  }

  node_context<Env>& node_;
  node_snapshots<Env>& snapshots_;
  node_id follower_;
  std::uint64_t offered_ = 0;   // the checksum of the last snapshot that was offered
  std::optional<reply> reply_;  // the last reply about that snapshot
};

/// The follower's side. It keeps a partly received snapshot, so that the next connection can continue it.
template <environment Env>
class snapshot_recipient {
 public:
  snapshot_recipient(node_context<Env>& context, node_snapshots<Env>& snapshots)
      : node_(context), snapshots_(snapshots), partial_lock_(context.env().get_executor()) {}

  awaitable<void> accept(const snapshot_offer& offer, any_channel& over);
  awaitable<void> refuse(const snapshot_offer& offer, any_channel& over);
  awaitable<void> on_chunk(const snapshot_chunk& chunk, any_channel& over);

 private:
  class write_lock;

  static awaitable<void> send_done(std::uint64_t checksum, any_channel& over);
  static awaitable<void> send(snapshot_frame kind, encoded_words words, any_channel& over);
  awaitable<void> install() { return uncancellable(snapshots_.install(std::move(partial_))); }

  node_context<Env>& node_;
  node_snapshots<Env>& snapshots_;
  std::unique_ptr<typename basic_snapshot_store<Env>::receiver> partial_;
  gate partial_lock_;
};

// --- sending

template <environment Env>
awaitable<void> snapshot_sender<Env>::send(any_channel& over, index_t least) {
  if (!prepare(least)) {
    (void)co_await node_.wait_for_change();
    co_return;
  }
  const std::optional<snapshot_info> newest = node_.storage().snapshots().newest();
  if (!newest) {
    const system_error gap(errc::corrupt, "no snapshot covers the records before the log");
    co_return node_.driver().fail(std::make_exception_ptr(gap));
  }
  auto reader = snapshots_.unfinished_for(follower_, least);
  if (!reader) reader = snapshots_.open(newest->id.at.index);
  if (!reader) co_return;
  snapshots_.laggards().on_transfer(follower_, reader);
  const snapshot_id& id = reader->info().id;
  node_.core_for_step().snapshot_sent(follower_, id.at.index);
  reply_.reset();
  offered_ = id.checksum;
  const byte_buffer offer = encode_offer(reader->info());
  co_await over.send(static_cast<std::uint8_t>(message_type::snapshot_offer), offer.view());

  while (!reply_ && is_wanted()) (void)co_await node_.wait_for_change();
  if (is_wanted() && reply_->kind == snapshot_frame::accepted) {
    lockstep::detail::stream_pace<Env> pace(node_.env());
    byte_buffer bytes;  // the next connection may use the reader while this one still sends
    snapshot_chunk chunk;
    chunk.checksum = id.checksum;
    chunk.offset = reply_->offset;
    while (chunk.offset < id.bytes && is_wanted()) {
      // The log no longer continues this snapshot, and its file takes space.
      if (snapshots_.space().is_short() && id.at.index < node_.log().base().index) co_return give_up();
      const encoded_words words = chunk.encode();
      bytes.clear();
      bytes.append(reader->chunk(chunk.offset));
      const std::array<bytes_view, 2> parts{words.view(), bytes.view()};
      reply_.reset();
      co_await over.send(static_cast<std::uint8_t>(snapshot_frame::chunk), parts, snapshot_chunk::frame_flags);
      chunk.offset += parts[1].size();
      // A send to a fast follower does not suspend.
      if (pace.is_due_after(parts[1].size())) co_await pace.yield();
    }
    while (!reply_ && is_wanted()) (void)co_await node_.wait_for_change();
  }
  if (is_wanted() && reply_->kind != snapshot_frame::done) give_up();
}

template <environment Env>
byte_buffer snapshot_sender<Env>::encode_offer(const snapshot_info& info) const {
  snapshot_offer offer;
  offer.announced.type = message_type::snapshot_offer;
  offer.announced.from = node_.id();
  offer.announced.to = follower_;
  offer.announced.term = node_.core().term();
  offer.announced.at = info.id.at;
  offer.config = info.config;
  offer.bytes = info.id.bytes;
  offer.checksum = info.id.checksum;
  byte_buffer bytes;
  encode_snapshot_offer(bytes, offer);
  return bytes;
}

template <environment Env>
void snapshot_sender<Env>::on_reply(const frame_view& frame) {
  const auto kind = static_cast<snapshot_frame>(frame.kind);
  std::optional<reply> received;
  if (kind == snapshot_frame::accepted) {
    if (const auto accepted = snapshot_accepted::decode(frame)) received = {kind, accepted->checksum, accepted->offset};
  } else if (kind == snapshot_frame::done) {
    if (const auto done = snapshot_done::decode(frame)) received = {kind, done->checksum, 0};
  } else if (kind == snapshot_frame::refused) {
    if (const auto refused = snapshot_refused::decode(frame)) received = {kind, refused->checksum, 0};
  }
  // A reply about the previous snapshot may arrive after the next offer.
  if (!received || received->checksum != offered_) return;
  reply_ = received;
  if (kind == snapshot_frame::done) snapshots_.release_whole();
  node_.notify_changed();
}

// --- receiving

// Gives one connection the use of partial_. On release it stops the node if the store has failed: after a failed sync
// the store accepts no more writes (F1).
template <environment Env>
class snapshot_recipient<Env>::write_lock {
 public:
  explicit write_lock(snapshot_recipient& of) : node_(of.node_), held_(of.partial_lock_) {}
  write_lock(const write_lock&) = delete;
  ~write_lock() {
    if (held_.owner_is_gone()) return;
    const basic_snapshot_store<Env>& store = node_.storage().snapshots();
    if (!store.failure()) return;
    node_.driver().fail(std::make_exception_ptr(system_error(store.failure(), store.directory())));
  }

 private:
  node_context<Env>& node_;
  gate::holder held_;
};

template <environment Env>
awaitable<void> snapshot_recipient<Env>::accept(const snapshot_offer& offer, any_channel& over) {
  snapshot_id id;
  id.at = offer.announced.at;
  id.bytes = offer.bytes;
  id.checksum = offer.checksum;
  co_await partial_lock_.join();
  {
    const write_lock locked(*this);
    if (!partial_ || partial_->id() != id) {
      partial_.reset();
      partial_ = co_await node_.storage().snapshots().receive(id);
    }
    if (partial_->complete()) co_await install();
  }
  if (partial_) {
    snapshot_accepted accepted;
    accepted.checksum = offer.checksum;
    accepted.offset = partial_->offset();
    const encoded_words words = accepted.encode();
    co_await send(snapshot_frame::accepted, words, over);
  } else {
    co_await send_done(offer.checksum, over);
  }
}

template <environment Env>
awaitable<void> snapshot_recipient<Env>::on_chunk(const snapshot_chunk& chunk, any_channel& over) {
  if (!partial_lock_.empty()) co_await partial_lock_.join();
  if (!partial_ || partial_->id().checksum != chunk.checksum) co_return;  // that transfer was abandoned
  {
    const write_lock locked(*this);
    try {
      co_await partial_->write(chunk.offset, chunk.bytes);
    } catch (const system_error& error) {
      const bool can_resume = is_cancelled(error.code()) || error.code() == errc::malformed;
      if (!can_resume) partial_.reset();
      throw;
    }
    if (!partial_->complete()) co_return;
    co_await install();
  }
  co_await send_done(chunk.checksum, over);
}

template <environment Env>
awaitable<void> snapshot_recipient<Env>::refuse(const snapshot_offer& offer, any_channel& over) {
  snapshot_refused refused;
  refused.checksum = offer.checksum;
  return send(snapshot_frame::refused, refused.encode(), over);
}

template <environment Env>
awaitable<void> snapshot_recipient<Env>::send_done(std::uint64_t checksum, any_channel& over) {
  snapshot_done done;
  done.checksum = checksum;
  return send(snapshot_frame::done, done.encode(), over);
}

template <environment Env>
awaitable<void> snapshot_recipient<Env>::send(snapshot_frame kind, encoded_words words, any_channel& over) {
  co_await over.send(static_cast<std::uint8_t>(kind), words.view());
}

}  // namespace lockstep::raft::detail
