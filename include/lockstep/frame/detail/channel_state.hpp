// channel_state: the state that a channel shares with its coroutines and pending operations.
//
// Operations hold it by shared_ptr, so a channel can be destroyed at any time. It never leaks a coroutine: when the
// executor drops an operation, the coroutines that wait for it are released.
// The write path is in channel_writes.hpp, and the timeouts are in channel_deadlines.hpp.
#pragma once

#include "lockstep/async/detail/parked.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/base/buffer_donor.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/frame/codec.hpp"
#include "lockstep/frame/detail/operation_memory.hpp"
#include "lockstep/frame/detail/send_queue.hpp"
#include "lockstep/frame/stream_traits.hpp"

#include <algorithm>
#include <array>
#include <cassert>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::detail {

template <class Env, class Stream>
class channel_state final : public buffer_donor, public std::enable_shared_from_this<channel_state<Env, Stream>> {
 public:
  static constexpr std::size_t most_in_batch = 512;
  static constexpr std::size_t most_in_write = 16;  ///< pieces: headers and payloads that are too long to be copied

  channel_state(Env& in, Stream over, channel_options with)
      : env(in),
        options(std::move(with)),
        stream(std::move(over)),
        executor(stream.get_executor()),
        decoder(options.max_frame_bytes, options.read_buffer_bytes),
        ended(executor),
        alarm_(in, [this](time_point now) { return sweep(now); }) {
    peer.address = remote_address(stream);
    batch.reserve(most_in_batch);
  }

  Env& env;
  channel_options options;
  Stream stream;
  const asio::any_io_executor executor;
  peer_info peer;
  frame_decoder decoder;
  std::vector<frame_view> batch;  ///< the result of the last receive_batch()
  parked* receiver = nullptr;     ///< waits for bytes or for the end of receiving
  wait_list ended;                ///< notified when the channel fails and when its last operation completes
  bool closing = false;           ///< close() has begun and is the only receiver
  bool retired = false;           ///< see basic_channel::retire()
  bool tracks_flow = false;       ///< see basic_channel::track_flow()
  time_point flowed_at{};         ///< see basic_channel::flowed_at()
  std::function<void(const peer_info&)> on_receipt;

  // --- receiving

  enum class arrival { frame, nothing, failure };

  void send_receipt();

  /// Takes the next whole frame that has arrived. After failure, see reason_for_receiver().
  arrival take_frame(frame_view& frame) {
    while (!errors_.closed && !closing) {
      const verdict found = decoder.next(frame);
      if (found == verdict::ok) {
        if (frame.kind != frame_kind::keepalive) return arrival::frame;
        if (frame.id == frame_receipt_id) flowed_at = env.now();
        continue;
      }
      if (found == verdict::need_more) return errors_.receive ? arrival::failure : arrival::nothing;
      fail(decoder.reason(), describe_bad_frame());
    }
    return arrival::failure;
  }

  /// Starts a read unless one is pending. Its completion resumes the receiver; without one, the bytes stay buffered.
  void start_read() {
    assert((!receiver || sink) && "one receive at a time");
    if (reading_) return;
    if (tracks_flow && (decoder.unread().size() >= least_flow_bytes || has_read_record_)) note_partial_frame();
    reading_ = true;
    const mutable_bytes room = decoder.prepare();
    read_into_ = room.data();
    stream.async_read_some(asio::mutable_buffer(room.data(), room.size()), read_handler(this->shared_from_this()));
  }

  [[nodiscard]] std::size_t offered_bytes() const noexcept override { return reading_ ? 0 : decoder.offered_bytes(); }
  void exchange(byte_buffer& spare) noexcept override { decoder.exchange(spare); }

  /// The callback of a running deliver().
  struct frame_sink {
    const void* object = nullptr;
    bool (*use)(const void*, const frame_view&) = nullptr;  ///< @return whether to go on
    explicit operator bool() const noexcept { return use != nullptr; }
  };
  frame_sink sink;

  /// Passes the buffered frames to the sink.
  /// @return `nothing` if a read is pending for more, `frame` if the sink asked to stop, or `failure` (see
  ///   reason_for_receiver()).
  arrival pump() {
    const corked scope(*this);  // coalesces the sink's sends into one write
    for (;;) {
      frame_view frame;
      const arrival arrived = take_frame(frame);
      if (arrived == arrival::nothing) start_read();
      if (arrived != arrival::frame || !sink.use(sink.object, frame)) return arrived;
    }
  }

  /// Resumes a waiting receive with `result`.
  void release_receiver(error_code result) {
    if (receiver) receiver->resume_later(executor, result);
  }

  [[nodiscard]] error_code reason_for_receiver() const noexcept {
    if (errors_.closed) return errors_.closed;
    if (closing) return errc::closed;
    const bool inside_a_message = errors_.receive == asio::error::eof && !decoder.unread().empty();
    return inside_a_message ? make_error_code(errc::truncated) : errors_.receive;
  }

  [[nodiscard]] bool receiving_ended() const noexcept { return errors_.receive || errors_.closed; }

  // --- sending

  /// A queued frame whose payload is in its sender's memory, or an empty flush mark. Stored in the sender's coroutine.
  struct waiting_frame : send_queue::reference {
    explicit waiting_frame(channel_state& of) : self(of.shared_from_this()) { this->header_sent = frame_header_bytes; }
    waiting_frame(const waiting_frame&) = delete;
    waiting_frame& operator=(const waiting_frame&) = delete;
    ~waiting_frame() { self->queue_.withdraw(*this); }

    void set(const frame_header& of, std::span<const bytes_view> payload, std::size_t payload_bytes) {
      const bool unhashed = (of.flags & frame_flag::self_checked) != 0;
      encode_frame_header(this->header.data(), of, payload_bytes, unhashed ? 0 : xxh3_64(payload));
      this->header_sent = 0;
      this->parts = payload;
      this->bytes = this->bytes_in_all = frame_header_bytes + payload_bytes;
    }

    const std::shared_ptr<channel_state> self;
    parked* sender = nullptr;
    time_point deadline = never;  ///< when the sender is resumed with timed_out
    error_code result{};
  };

  /// Returns the error that prevents a frame of this size from ever being sent, if any.
  [[nodiscard]] error_code reason_for_sender(std::size_t payload_bytes) const noexcept {
    if (errors_.send) return errors_.send;
    if (closing) return errc::closed;
    return payload_bytes > options.max_frame_bytes ? make_error_code(errc::frame_too_large) : error_code();
  }

  /// Copies the frame to the queue when it is small and need not wait. @pre !reason_for_sender()
  bool try_copy(const frame_header& header, std::span<const bytes_view> parts, std::size_t payload_bytes,
                std::size_t longest);

  [[noreturn]] void throw_sender_error(error_code ec, std::size_t payload_bytes) const {
    if (ec == errors_.closed || ec != errc::frame_too_large) throw_error(ec);
    throw system_error(ec, describe_too_large("for", payload_bytes));
  }

  /// Appends `frame` to the queue and writes as much as possible. @return whether its sender must wait.
  bool submit(waiting_frame& frame, time_point deadline = never);

  /// Returns the buffer for bytes that are not a frame, such as a hello. Call write() after appending.
  [[nodiscard]] byte_buffer& raw_output() noexcept { return queue_.copied(); }

  /// Writes as much of the queue as the stream takes now, and the rest asynchronously.
  void write();

  [[nodiscard]] std::size_t queued_bytes() const noexcept { return queue_.owned_bytes(); }

  // --- closing

  /// Closes the stream. Pending and later operations fail with `ec`. Only the first call has an effect.
  void fail(error_code ec, std::string text = {}) {
    if (errors_.closed) return;
    errors_.closed = ec;
    errors_.text = std::move(text);
    close_stream(stream);
    alarm_.stop();
    parked::batch woken;
    end_sending(ec, woken);
    if (receiver) woken.add(receiver, ec);
    resume_later(std::move(woken));
    ended.notify_all();
  }

  [[nodiscard]] const error_code& closed() const noexcept { return errors_.closed; }
  [[nodiscard]] bool busy() const noexcept { return reading_ || writing_; }
  [[nodiscard]] std::uint64_t signs_of_life() const noexcept {
    return liveness_.reads.count + liveness_.resumed_writes;
  }
  awaitable<void> join_alarm() { return alarm_.join(); }

  [[noreturn]] void throw_error(error_code ec) const {
    throw system_error(ec, ec == errors_.closed && !errors_.text.empty() ? errors_.text : "peer at " + peer.address);
  }

  // --- deadlines

  /// Makes the channel fail with `ec` at `when`, unless lift_limit() is called first.
  void set_limit(time_point when, error_code ec, std::string text = {});
  /// Moves the limit to a later time, because the peer has made progress.
  void renew_limit(duration length) { limit_.deadline = saturating_add(env.now(), length); }
  void lift_limit() noexcept { limit_.deadline = never; }

  /// A local variable of a receive with a limit.
  struct receive_limit {
    receive_limit(std::shared_ptr<channel_state> of, duration limit)
        : self(std::move(of)), deadline(saturating_add(self->env.now(), limit)) {}
    receive_limit(const receive_limit&) = delete;
    ~receive_limit() { self->wakes_receiver_at_ = never; }
    void arm() const { self->alarm_.at(self->wakes_receiver_at_ = deadline); }

    const std::shared_ptr<channel_state> self;
    const time_point deadline;
  };

  /// Starts the idle timeout and the keepalives.
  void watch_silence();

 private:
  // --- pending operations

  // A completion handler that keeps the state alive and calls `finish`. If it is dropped uncalled, the channel fails.
  template <void (channel_state::*finish)(error_code, std::size_t), operation_memory channel_state::*memory>
  class operation {
   public:
    using allocator_type = operation_allocator<void>;

    explicit operation(std::shared_ptr<channel_state> of) noexcept : memory_((*of).*memory), self_(std::move(of)) {}
    operation(operation&&) noexcept = default;
    operation& operator=(operation&&) = delete;
    ~operation() {
      if (!self_) return;
      self_->fail(asio::error::operation_aborted);  // releases all waiters, so `finish` resumes none inline
      ((*self_).*finish)(asio::error::operation_aborted, 0);
    }

    void operator()(error_code ec, std::size_t bytes) {
      const std::shared_ptr<channel_state> self = std::move(self_);
      ((*self).*finish)(ec, bytes);
    }

    [[nodiscard]] allocator_type get_allocator() const noexcept { return allocator_type(memory_); }

   private:
    operation_memory& memory_;
    std::shared_ptr<channel_state> self_;
  };

  void finish_read(error_code ec, std::size_t bytes) {
    reading_ = false;
    coalescing_.wrote_this_turn = false;
    if (ec) {
      if (!errors_.receive) errors_.receive = read_error(stream, ec);
    } else {
      ++liveness_.reads.count;
      if (closing && ends_with_receipt({read_into_, bytes})) renew_limit(options.close_timeout);
      decoder.commit(bytes);
      if constexpr (requires { stream.is_encrypted(); })
        has_read_record_ = bytes > packet_bytes && stream.is_encrypted();
    }
    if (receiver) {
      const corked scope(*this);  // coalesces the receiver's sends until it suspends
      const arrival arrived = sink ? pump() : arrival::frame;
      if (receiver && arrived != arrival::nothing) {
        receiver->resume_now(arrived == arrival::failure ? reason_for_receiver() : error_code());
      }
    }
    notify_ended();
  }

  void finish_write(error_code ec, std::size_t bytes);
  void write_and_collect(parked::batch& woken);
  std::size_t write_now(std::size_t& offered, error_code& ec) requires writes_now<Stream>;
  void start_write();

  void notify_ended() {
    if (errors_.closed && !busy()) ended.notify_all();
  }

  // --- coalescing

  struct corked {
    channel_state& self;
    explicit corked(channel_state& of) noexcept : self(of) { ++self.coalescing_.corks; }
    corked(const corked&) = delete;
    ~corked() {
      if (--self.coalescing_.corks == 0 && self.coalescing_.flush_on_uncork) self.write();
    }
  };

  // Schedules the write of a copied frame. In a corked scope, the write happens when the scope ends. Elsewhere only a
  // posted handler can detect the end of the turn, and that costs a poll of the reactor. So the first frame is written
  // at once. If a second follows in the same turn, frames are collected until a turn sends only one.
  void write_soon();

  void end_turn();

  // --- helpers

  static void wake(send_queue::reference& sent, error_code result, parked::batch& woken) noexcept {
    auto& frame = static_cast<waiting_frame&>(sent);
    frame.result = result;
    if (frame.sender) woken.add(frame.sender, result);
  }

  void end_sending(error_code ec, parked::batch& woken);

  void resume_later(parked::batch&& woken) {
    if (!woken.empty()) parked::post(executor, std::move(woken));
  }

  time_point sweep(time_point now);
  time_point sweep_senders(time_point now);
  bool check_silence(time_point now);
  void note_partial_frame();
  static bool ends_with_receipt(bytes_view read) noexcept;

  static constexpr std::size_t packet_bytes = 1500;
  static constexpr std::size_t least_flow_bytes = 256;  // a split vote or heartbeat is no transfer
  static constexpr duration receipt_interval = std::chrono::milliseconds(50);

  [[nodiscard]] std::string describe_too_large(const char* direction, std::size_t payload_bytes) const {
    return "a frame of " + std::to_string(payload_bytes) + " bytes, of " + std::to_string(options.max_frame_bytes) +
           " allowed, " + direction + " peer at " + peer.address;
  }

  [[nodiscard]] std::string describe_bad_frame() const {
    if (decoder.reason() != errc::frame_too_large) return {};
    return describe_too_large("from", load_le<std::uint32_t>(decoder.unread().data()));
  }

  operation_memory read_memory_;
  operation_memory write_memory_;
  using read_handler = operation<&channel_state::finish_read, &channel_state::read_memory_>;
  using write_handler = operation<&channel_state::finish_write, &channel_state::write_memory_>;

  send_queue queue_;
  alarm<Env> alarm_;

  // Decides when copied frames are written; see write_soon().
  struct write_coalescing {
    unsigned corks = 0;  // open `corked` scopes
    bool flush_on_uncork = false;
    bool flush_posted = false;
    bool collecting = false;  // the last turn sent several frames
    bool wrote_this_turn = false;
    std::size_t frames_collected = 0;
  };

  // The deadline of the handshake or of close(), and the error that the channel then fails with.
  struct time_limit {
    time_point deadline = never;
    error_code error;
    std::string text;
  };

  // The activity in one direction. A periodic check samples it, so that reads and writes need no clock.
  struct activity {
    std::uint64_t count = 0;
    std::uint64_t checked = 0;  // `count` at the last check
    time_point idle_since{};
  };

  // The state of idle_timeout, keepalive and signs_of_life().
  struct liveness {
    duration interval{0};
    time_point next_check = never;
    time_point receipt_at{};  // of the last receipt, or of the first partial frame
    activity reads;
    activity writes;
    std::uint64_t resumed_writes = 0;  // times that a blocked stream took a part of the queue
  };

  struct end_reasons {
    error_code closed;   // why this side closed the stream
    std::string text;    // describes `closed`
    error_code receive;  // how the peer's bytes ended; earlier frames are still delivered
    error_code send;
  };

  const std::byte* read_into_ = nullptr;  // of the pending read
  bool reading_ = false;
  bool has_read_record_ = false;  // of several packets, whose parts TLS does not show
  bool writing_ = false;          // an asynchronous write reads the queue's pinned bytes
  write_coalescing coalescing_;
  end_reasons errors_;
  time_limit limit_;
  time_point wakes_receiver_at_ = never;
  liveness liveness_;
};

}  // namespace lockstep::detail

#include "lockstep/frame/detail/channel_deadlines.hpp"
#include "lockstep/frame/detail/channel_writes.hpp"
