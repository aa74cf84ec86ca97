// node_connection: one open connection with another Raft node. Queues the messages that the channel cannot take at
// once, and announces this node's group (state/group_id.hpp) and its facts (peer_facts.hpp) before any message.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/frame/any_channel.hpp"
#include "lockstep/raft/codec.hpp"
#include "lockstep/raft/detail/node/context.hpp"
#include "lockstep/state/detail/member_report.hpp"

#include <array>
#include <deque>
#include <exception>
#include <optional>

namespace lockstep::raft::detail {

enum class opened_by : std::uint8_t { this_node, peer };

template <environment Env>
class node_connection {
 public:
  node_connection(node_context<Env>& context, any_channel& over, opened_by opener)
      : node_(context), channel_(over), opener_(opener), message_queued_(context.env().get_executor()) {}

  [[nodiscard]] any_channel& channel() const noexcept { return channel_; }
  [[nodiscard]] bool is_outbound() const noexcept { return opener_ == opened_by::this_node; }

  // --- messages

  /// Sends or queues `out`. Aborts the connection if the queue is full: the core repeats lost messages on the next one.
  void send(const message& out);
  /// Sends the queued messages until the connection ends.
  awaitable<void> send_queued();

  // --- group notices

  [[nodiscard]] bool must_announce_group() const {
    return (announced_ != node_.group() || reported_ != node_.facts().own().serial) && understands_notices();
  }
  /// Announces the group if necessary. @return false if the channel has no room.
  bool try_announce_group();
  awaitable<void> announce_group();
  [[nodiscard]] bool understands_notices() const { return knows_groups(channel_.peer().features); }
  /// Notifies the peer, if the channel has room, that the configuration at `index` excludes it.
  void announce_removal(index_t index);
  /// The last `index` that it has announced.
  [[nodiscard]] index_t announced_removal() const noexcept { return removal_; }

  /// Takes the facts of a notice without a refusal.
  void on_notice(const group_notice& notice) noexcept {
    peer_group_ = notice.group;
    peer_reports_ = peer_reports_.value_or(!notice.why.empty());
  }
  /// Whether the peer's release sends reports. Empty until its first notice has arrived.
  [[nodiscard]] std::optional<bool> peer_reports() const { return understands_notices() ? peer_reports_ : false; }
  [[nodiscard]] bool is_foreign() const { return node_.is_other_group(peer_group_); }

  /// Stops exchanging messages, and sends the reason. The peer then closes the connection. If this side closed it,
  /// bytes in flight could reset it before the peer has read the reason.
  void refuse(errc cause, const std::string& why);
  /// Null until refuse().
  [[nodiscard]] const std::exception_ptr& refused() const noexcept { return refused_; }

 private:
  static constexpr std::size_t max_queued = 4096;

  [[nodiscard]] group_notice new_notice() const {
    group_notice notice;
    notice.group = node_.group();
    return notice;
  }
  [[nodiscard]] byte_buffer notice_with_report() const {
    byte_buffer bytes;
    bytes.append(new_notice().encode().view());
    write_value(bytes, report_of(node_.facts().own(), node_.own_clock()));
    return bytes;
  }

  node_context<Env>& node_;
  any_channel& channel_;
  opened_by opener_;
  std::optional<group_id> announced_;
  std::uint64_t reported_ = 0;
  index_t removal_ = 0;
  group_id peer_group_ = 0;
  std::optional<bool> peer_reports_;
  std::exception_ptr refused_;
  std::deque<message> queue_;  // fills while the channel is full, or sends records that must not be overtaken
  wait_list message_queued_;
};

template <environment Env>
void node_connection<Env>::send(const message& out) {
  if (refused_) return;
  if (queue_.empty() && try_announce_group()) {
    const encoded_words words = encode_message(out);
    if (channel_.try_send(static_cast<std::uint8_t>(out.type), words.view(), frame_flags_of(out.type))) return;
  }
  if (queue_.size() == max_queued) return channel_.abort();
  queue_.push_back(out);
  message_queued_.notify_one();
}

template <environment Env>
awaitable<void> node_connection<Env>::send_queued() {
  for (;;) {
    while (queue_.empty()) {
      const error_code ec = co_await message_queued_.wait();
      if (ec) throw system_error(ec);
    }
    if (must_announce_group()) co_await announce_group();
    const message& next = queue_.front();
    const encoded_words words = encode_message(next);
    co_await channel_.send(static_cast<std::uint8_t>(next.type), words.view(), frame_flags_of(next.type));
    queue_.pop_front();
  }
}

template <environment Env>
bool node_connection<Env>::try_announce_group() {
  if (!must_announce_group()) return true;
  if (!channel_.try_send(group_notice::kind, notice_with_report().view())) return false;
  announced_ = node_.group();
  reported_ = node_.facts().own().serial;
  return true;
}

template <environment Env>
awaitable<void> node_connection<Env>::announce_group() {
  announced_ = node_.group();
  reported_ = node_.facts().own().serial;
  const byte_buffer notice = notice_with_report();
  co_await channel_.send(group_notice::kind, notice.view());
}

template <environment Env>
void node_connection<Env>::announce_removal(index_t index) {
  group_notice notice = new_notice();
  notice.removed = index;
  if (!understands_notices() || channel_.try_send(group_notice::kind, notice.encode().view())) removal_ = index;
}

template <environment Env>
void node_connection<Env>::refuse(errc cause, const std::string& why) {
  refused_ = std::make_exception_ptr(system_error(cause, why));
  group_notice notice = new_notice();
  notice.code = static_cast<std::uint64_t>(cause);
  const encoded_words words = notice.encode();
  const std::array<bytes_view, 2> parts{words.view(), as_bytes(why)};
  const bool sent = understands_notices() && channel_.try_send(group_notice::kind, parts);
  if (!sent) channel_.abort();
}

}  // namespace lockstep::raft::detail
