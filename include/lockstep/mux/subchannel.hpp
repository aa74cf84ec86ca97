// subchannel: ordered frames over a share of a connection, with flow control of its own. A subchannel whose receiver
// stalls holds up no other. mux/lane.hpp opens and accepts them.
#pragma once

#include "lockstep/async/wait_list.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/frame/any_channel.hpp"
#include "lockstep/mux/wire.hpp"

#include <algorithm>
#include <array>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::mux {

class subchannel;

/// Senders that wait, in the order of their calls.
struct sender_queue {
  /// Waiting senders resume on `executor`.
  explicit sender_queue(const asio::any_io_executor& executor) : changed(executor) {}

  /// One sender's place in the queue.
  /// It shares the queue, because a simulated crash destroys frames and channels in any order.
  class place {
   public:
    /// Joins the end of the queue. The destructor leaves it, and wakes the other senders.
    explicit place(std::shared_ptr<sender_queue> queue) : of_(std::move(queue)) {
      at_ = of_->places.insert(of_->places.end(), this);
    }
    place(const place&) = delete;
    ~place() {
      of_->places.erase(at_);
      of_->changed.notify_all();
    }
    /// Whether it is this sender's turn.
    [[nodiscard]] bool is_first() const noexcept { return of_->places.front() == this; }

   private:
    std::shared_ptr<sender_queue> of_;
    std::list<const place*>::iterator at_;
  };

  std::list<const place*> places;
  wait_list changed;
};

/// One lane's end of a connection.
struct port {
  /// Starts without subchannels. `executor` is the lane's.
  port(std::shared_ptr<wire> shared, const asio::any_io_executor& executor)
      : over(std::move(shared)), senders(std::make_shared<sender_queue>(executor)) {}

  const std::shared_ptr<wire> over;
  const std::shared_ptr<sender_queue> senders;                          ///< those that wait for room on the wire
  std::map<std::pair<std::uint32_t, std::uint32_t>, subchannel*> open;  ///< by key and stream
};

/// Ordered frames over a share of a connection. A subchannel whose receiver stalls holds up no other.
///
/// Frames that have not been received are lost when either side aborts. The destructor aborts.
/// Thread safety: none; use it on its lane's executor only.
class subchannel final : public any_channel {
 public:
  /// Registers with `owner`, but sends nothing. A lane calls this.
  subchannel(std::shared_ptr<port> owner, std::uint32_t key, std::uint32_t stream)
      : port_(std::move(owner)),
        key_(key),
        stream_(stream),
        senders_(std::make_shared<sender_queue>(port_->senders->changed.get_executor())),
        has_input_(senders_->changed.get_executor()) {
    port_->open.emplace(std::pair(key, stream), this);
  }
  subchannel(const subchannel&) = delete;
  ~subchannel() override { abort(); }

  using any_channel::try_send;
  awaitable<void> send(std::uint8_t kind, bytes_view payload, std::uint8_t flags) override {
    return send_frame(data_header(kind, flags), payload, {});
  }
  awaitable<void> send(std::uint8_t kind, std::span<const bytes_view> parts, std::uint8_t flags) override {
    return send_frame(data_header(kind, flags), {}, parts);
  }
  bool try_send(std::uint8_t kind, std::span<const bytes_view> parts, std::uint8_t flags) override {
    const std::size_t bytes = segment_bytes(parts);
    const bool must_queue =
        !has_credit() || !senders_->places.empty() || (waits_in_line(bytes) && !port_->senders->places.empty());
    return !must_queue && bytes <= port_->over->max_segment_bytes && try_append(data_header(kind, flags), parts);
  }
  awaitable<frame_view> receive() override;
  /// The traffic of other subchannels counts only while it suddenly holds up the whole connection. A connection that is
  /// merely busy therefore does not hide this subchannel's silence.
  [[nodiscard]] time_point flowed_at() const noexcept override {
    return std::max(flowed_at_, time_point(instant(port_->over->held_up_at.load())));
  }
  void abort() noexcept override {
    if (!ended_) send_control(operation::close);
    end(errc::closed);
  }
  [[nodiscard]] const peer_info& peer() const noexcept override { return port_->over->peer; }

  // --- for the lane

  /// Queues a segment without a payload. It needs no credit.
  void send_control(operation op) { (void)port_->over->try_append({key_, stream_, op}, {}); }
  /// Handles a segment from the peer. One that violates flow control ends the subchannel with errc::malformed.
  void on_segment(const segment& incoming, time_point now);
  /// Makes pending and later operations fail with `reason`. Only the first call has an effect.
  void end(error_code reason) noexcept;

 private:
  static constexpr duration receipt_interval = std::chrono::milliseconds(100);

  // A paced wire makes the subchannels take turns itself.
  [[nodiscard]] bool waits_in_line(std::size_t bytes) const noexcept {
    return bytes > wire::small_segment_bytes && !port_->over->is_paced;
  }
  // Credit takes a round trip, and comes only for whole frames. The link must not stand idle meanwhile.
  [[nodiscard]] bool has_credit() const noexcept {
    const wire& over = *port_->over;
    return uncredited_ < window_bytes ||
           (over.is_paced && uncredited_ < window_bytes + over.round_trip_bytes + longest_);
  }
  [[nodiscard]] bool has_room_for(const segment& in) const noexcept {
    const wire& over = *port_->over;
    return held_ < window_bytes + (over.is_paced ? most_link_bytes + over.max_segment_bytes : 0) &&
           parts_.size() + in.encoded.size() <= over.max_segment_bytes;
  }
  void on_part(bytes_view payload, time_point at);
  void on_data(const segment& in);
  [[nodiscard]] segment_header data_header(std::uint8_t kind, std::uint8_t flags) const noexcept {
    return {key_, stream_, operation::data, kind, flags};
  }
  bool try_append(const segment_header& header, std::span<const bytes_view> parts) {
    if (ended_ || !port_->over->try_append(header, parts)) return false;
    uncredited_ += segment_bytes(parts);
    longest_ = std::max(longest_, segment_bytes(parts));
    return true;
  }
  awaitable<void> send_frame(segment_header header, bytes_view payload, std::span<const bytes_view> parts);
  void throw_if_ended(error_code cancelled = {}) const {
    if (cancelled || ended_) throw system_error(cancelled ? cancelled : ended_, "peer at " + peer().address);
  }

  const std::shared_ptr<port> port_;
  const std::uint32_t key_;
  const std::uint32_t stream_;
  error_code ended_;

  std::size_t uncredited_ = 0;  // bytes sent for which the peer has given no credit yet
  std::size_t longest_ = 0;     // no segment among them is longer
  const std::shared_ptr<sender_queue> senders_;

  time_point flowed_at_{};  // of the last part or receipt that arrived
  time_point receipt_due_{};

  byte_buffer parts_;  // of the frame that is arriving
  byte_buffer arrived_;
  byte_buffer reading_;       // keeps the last received frame valid while more arrive
  bytes_view unread_;         // the rest of reading_
  std::size_t held_ = 0;      // bytes that have arrived and are not credited yet
  std::size_t consumed_ = 0;  // the part of them that was received
  wait_list has_input_;
};

}  // namespace lockstep::mux

template <>
inline constexpr bool lockstep::recycles_frames<lockstep::mux::subchannel> = true;

namespace lockstep::mux {

// Sends `parts`, or `payload` if `parts` is empty.
inline awaitable<void> subchannel::send_frame(segment_header header, bytes_view payload,
                                              std::span<const bytes_view> parts) {
  if (parts.empty()) parts = std::span<const bytes_view>(&payload, 1);
  if (try_send(header.kind, parts, header.flags)) co_return;
  throw_if_ended();
  const std::size_t bytes = segment_bytes(parts);
  if (bytes > port_->over->max_segment_bytes) {
    throw system_error(errc::frame_too_large, std::to_string(bytes) + " bytes for peer at " + peer().address);
  }
  const sender_queue::place here(senders_);
  while (!here.is_first() || !has_credit()) {
    const error_code cancelled = co_await senders_->changed.wait();
    throw_if_ended(cancelled);
  }
  const sender_queue::place on_wire(port_->senders);
  while ((waits_in_line(bytes) && !on_wire.is_first()) || !try_append(header, parts)) {
    const error_code cancelled = co_await port_->senders->changed.wait();
    throw_if_ended(cancelled);
  }
}

inline awaitable<frame_view> subchannel::receive() {
  throw_if_ended();
  while (unread_.empty()) {
    reading_ = std::exchange(arrived_, byte_buffer());  // an idle subchannel keeps no buffer
    unread_ = reading_.view();
    if (!unread_.empty()) break;
    wait_list::place waiting;
    co_await has_input_.wait_at(waiting);
    throw_if_ended(waiting.result());
    const asio::cancellation_state caller = co_await this_coro::cancellation_state;
    if (caller.cancelled() != asio::cancellation_type::none) throw_if_ended(asio::error::operation_aborted);
  }
  const segment next = *take_segment(unread_);
  consumed_ += next.encoded.size();
  if (consumed_ >= window_bytes / 4) {
    port_->over->append_number({key_, stream_, operation::credit}, static_cast<std::uint32_t>(consumed_));
    held_ -= std::exchange(consumed_, 0);
  }
  co_return frame_view{next.header.kind, next.header.flags, 0, next.payload()};
}

inline void subchannel::on_part(bytes_view payload, time_point at) {
  parts_.append(payload);
  flowed_at_ = at;
  if (at < receipt_due_) return;
  receipt_due_ = at + receipt_interval;
  send_control(operation::receipt);
}

inline void subchannel::on_data(const segment& in) {
  const std::array<bytes_view, 2> payload{parts_.view(), in.payload()};
  held_ += segment_bytes(payload);
  arrived_.reserve(segment_bytes(payload));
  append_segment(arrived_, in.header, payload);
  parts_ = byte_buffer();
  has_input_.notify_one();
}

inline void subchannel::on_segment(const segment& incoming, time_point now) {
  const operation op = incoming.header.op;
  const std::size_t credit = op == operation::credit ? load_le<std::uint32_t>(incoming.payload().data()) : 0;
  if (op == operation::close) {
    end(asio::error::eof);
  } else if (op == operation::data && has_room_for(incoming)) {
    on_data(incoming);
  } else if (op == operation::part && has_room_for(incoming)) {
    on_part(incoming.payload(), now);
  } else if (op == operation::receipt) {
    flowed_at_ = now;
  } else if (op == operation::credit && credit <= uncredited_) {
    uncredited_ -= credit;
    longest_ = std::min(longest_, uncredited_);
    senders_->changed.notify_all();
  } else {
    send_control(operation::close);
    end(errc::malformed);
  }
}

inline void subchannel::end(error_code reason) noexcept {
  if (ended_) return;
  ended_ = reason;
  port_->open.erase({key_, stream_});
  has_input_.notify_all();
  senders_->changed.notify_all();
  if (!senders_->places.empty()) port_->senders->changed.notify_all();
}

}  // namespace lockstep::mux
