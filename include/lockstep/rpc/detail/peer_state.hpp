// peer_state: the state that a peer shares with its calls, its handlers and its reader.
//
// The reader resumes callers and handlers inline, from the read's completion handler. The frames that they send before
// they suspend go out in one write, and a call that is answered at once costs no extra turn of the event loop.
// peer_calls.hpp handles the answers to this side's calls, and peer_requests.hpp serves the other side's requests.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/rpc/codec.hpp"
#include "lockstep/rpc/detail/backlog.hpp"
#include "lockstep/rpc/detail/call_table.hpp"
#include "lockstep/rpc/detail/stream_window.hpp"
#include "lockstep/rpc/rpc_options.hpp"
#include "lockstep/rpc/service.hpp"
#include "lockstep/rpc/status.hpp"

#include <algorithm>
#include <array>
#include <deque>
#include <exception>
#include <list>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::detail {

template <class Env, class Stream>
class peer_state : public std::enable_shared_from_this<peer_state<Env, Stream>> {
 public:
  using channel_type = basic_channel<Env, Stream>;

  peer_state(channel_type over, const rpc_service& served, rpc_options with, std::shared_ptr<server_backlog> shared)
      : channel(std::move(over)),
        service(served),
        options(with),
        executor(channel.get_executor()),
        work_ended(executor),
        running(executor),
        alarm_(channel.environment(), [this](time_point now) { return sweep(now); }),
        backlog_(std::move(shared)) {
    channel.track_flow(service.on_arriving);
  }

  channel_type channel;
  const rpc_service& service;
  const rpc_options options;
  const asio::any_io_executor executor;
  wait_list work_ended;  ///< notified when drained() or joined() may have become true
  gate running;          ///< held by run()

  // --- this side's calls

  struct stream_call;

  /// A pending call. It is stored in its caller's frame or in its stream.
  struct call {
    std::uint64_t id = 0;  ///< 0: not in the table
    time_point deadline = never;
    byte_buffer* result = nullptr;
    stream_call* stream = nullptr;  ///< points to this object if the call is a stream
    parked* waiter = nullptr;
    rpc_status status;
    bool ended = false;
  };

  struct stream_call final : call {
    // NOLINTNEXTLINE(misc-new-delete-overloads): it is freed with its size
    static void* operator new(std::size_t bytes) { return block_cache::allocate(bytes); }
    static void operator delete(void* memory, std::size_t bytes) noexcept { block_cache::free(memory, bytes); }

    byte_buffer arriving;          ///< newly received items: u32 size, then the bytes
    byte_buffer current;           ///< items that are being read
    std::size_t read = 0;          ///< consumed bytes of `current`
    std::size_t last_cost = 0;     ///< credit of the item that was read last
    std::int64_t open_credit = 0;  ///< bytes that the server may still send
    stream_window window;
    time_point own_deadline = never;  ///< `deadline` without the idle timeout
    duration patience{0};             ///< of a next() that waits
  };

  /// Returns the reason why a new call would be refused, or an ok status.
  [[nodiscard]] rpc_status reason_to_refuse() const {
    if (ended_ || said_goodbye_) return rpc_status(errc::closed);
    if (calls_.size() >= options.max_calls) return rpc_status(errc::overloaded);
    return rpc_status();
  }

  /// Like reason_to_refuse(), with a text that names the limit.
  [[nodiscard]] rpc_status refusal() const {
    rpc_status reason = reason_to_refuse();
    if (reason.code() != errc::overloaded) return reason;
    return rpc_status(reason.code(), 0,
                      "queue full: " + std::to_string(options.max_calls) + " calls are under way on this connection");
  }

  void begin(call& added) {
    added.id = calls_.insert(added);
    if (next_check_ == never) start_liveness_checks();
  }

  /// Removes the call from the table. A late answer is ignored.
  void forget(call& gone) {
    if (gone.id == 0) return;
    calls_.erase(std::exchange(gone.id, 0));
    if (gone.stream) spare_growth_ += gone.stream->window.growth();
    if (closing_) work_ended.notify_all();
  }

  void watch(call& of, time_point deadline) {
    of.deadline = deadline;
    if (deadline != never) alarm_.at(deadline);
  }

  /// See basic_rpc_peer::extend_timeouts().
  void extend_timeouts(duration idle) {
    idle_limit_ = idle;
    extended_at_ = channel.environment().now();
  }
  [[nodiscard]] bool extends_timeouts() const noexcept { return idle_limit_ != duration(0); }
  [[nodiscard]] time_point idle_at() const {
    return saturating_add(std::max(extended_at_, channel.flowed_at()), idle_limit_);
  }

  /// Cancels the call at the server and forgets it.
  void abandon(call& gone) {
    if (gone.id == 0) return;
    if (!ended_) send_control({rpc_kind::cancel, {}, gone.id, 0});
    is_unanswered_ = true;
    forget(gone);
  }

  void give_credit(stream_call& of) {
    if (of.id == 0 || !of.window.is_credit_due()) return;
    const std::size_t credit = of.window.take_credit(channel.environment().now(), spare_growth_);
    send_control({rpc_kind::credit, {}, of.id, static_cast<std::uint32_t>(credit)});
    of.open_credit += static_cast<std::int64_t>(credit);
  }

  // --- reading

  /// Reads until the channel ends. @throws system_error with the channel's error, or with malformed.
  awaitable<void> read() {
    std::exception_ptr failure;
    auto use = [this, &failure](const frame_view& frame) {
      try {
        if (!handle(frame)) throw system_error(errc::malformed, "peer at " + channel.peer().address);
      } catch (...) {
        failure = std::current_exception();
      }
      return !failure && !ended_;
    };
    co_await channel.deliver(use);
    if (failure) std::rethrow_exception(failure);
  }

  /// Ends every call and every handler. Calls that were sent have an unknown outcome.
  void end() {
    if (std::exchange(ended_, true)) return;
    alarm_.stop();
    parked::batch woken;
    calls_.for_each([&](call& each) { end_call_later(each, unknown_outcome(errc::closed), woken); });
    for (worker* const each : idle_) woken.add(each->idle, errc::closed);
    idle_.clear();
    if (!woken.empty()) parked::post(executor, std::move(woken));
    interrupt_all([](const worker&) { return true; });
    work_ended.notify_all();
  }

  // --- closing

  void begin_closing() {
    if (std::exchange(closing_, true)) return;
    if (ended_) return;
    say_goodbye();
    drain_until_ = saturating_add(channel.environment().now(), options.drain_timeout);
    drain_activity_ = channel.signs_of_life();
    alarm_.at(drain_until_);
    interrupt_all([](const worker& each) { return each.handler && each.handler->stream; });
    parked::batch woken;
    backlog_.dismiss(errc::closed, woken);
    calls_.for_each([&](call& each) {
      if (!each.stream) return;
      send_control({rpc_kind::cancel, {}, each.id, 0});
      end_call_later(each, unknown_outcome(errc::closed), woken);
    });
    if (!woken.empty()) parked::post(executor, std::move(woken));
  }

  [[nodiscard]] bool drained() const noexcept {
    // The peer's goodbye follows its last request. Until it arrives, a request may still need a refusal.
    const bool nothing_left = calls_.size() == 0 && idle_.size() == workers_.size() && controls_.empty();
    return ended_ || drain_expired_ || (peer_closing_ && nothing_left);
  }
  /// Whether the system may still be sending an answer. After an abort, the peer's next bytes would reset that.
  [[nodiscard]] bool must_linger() const noexcept { return has_late_answer_ && !drain_expired_; }
  [[nodiscard]] bool joined() const noexcept { return workers_.empty() && !sending_controls_; }
  [[nodiscard]] bool closing() const noexcept { return closing_; }
  [[nodiscard]] bool ended() const noexcept { return ended_; }
  [[nodiscard]] std::size_t calls() const noexcept { return calls_.size(); }
  [[nodiscard]] std::size_t requests() const noexcept { return workers_.size() - idle_.size(); }
  awaitable<void> join_alarm() { return alarm_.join(); }

 private:
  // --- control messages

  struct control {
    rpc_kind kind;
    rpc_cause cause;
    std::uint64_t id;
    std::uint32_t number;
  };

  // Sends now, or in the background once the queue has room. The reader must never wait for its own sends, or two
  // readers could deadlock.
  void send_control(const control& message) {
    if (controls_.empty() && try_control(message)) return;
    if (ended_) return;
    if (controls_.size() >= 2 * rpc_slots) return channel.abort();  // more than any correct peer provokes
    controls_.push_back(message);
    if (!std::exchange(sending_controls_, true)) {
      asio::co_spawn(executor, send_controls(), controls_end(this->shared_from_this()));
    }
  }

  static std::span<const std::byte> encode(const control& message, std::array<std::byte, 8>& room) noexcept {
    if (message.kind == rpc_kind::failure) {
      room = rpc_failure_message{message.cause, message.number, {}}.encode_prefix();
      return room;
    }
    if (message.kind != rpc_kind::credit) return {};
    const auto bytes = rpc_credit_message{message.number}.encode();
    std::copy(bytes.begin(), bytes.end(), room.begin());
    return std::span(room).first(bytes.size());
  }

  bool try_control(const control& message) {
    std::array<std::byte, 8> room;
    return channel.try_send(static_cast<std::uint8_t>(message.kind), message.id, encode(message, room));
  }

  awaitable<void> send_controls() {
    while (!controls_.empty() && !ended_) {
      const control message = controls_.front();
      std::array<std::byte, 8> room;
      const bytes_view payload = encode(message, room);
      co_await channel.send(static_cast<std::uint8_t>(message.kind), message.id, payload);
      controls_.pop_front();
    }
  }

  struct controls_end {
    std::shared_ptr<peer_state> self;
    explicit controls_end(std::shared_ptr<peer_state> of) noexcept : self(std::move(of)) {}
    controls_end(controls_end&&) noexcept = default;
    controls_end& operator=(controls_end&&) = delete;
    ~controls_end() {
      if (self) finish();
    }
    void operator()(std::exception_ptr) {  // only the channel's error, which the reader reports
      finish();
      self.reset();
    }
    void finish() {
      self->sending_controls_ = false;
      self->controls_.clear();
      self->work_ended.notify_all();
    }
  };

  // --- the other side's calls

  enum class stop_t { no, by_caller, by_server };

  /// A coroutine that serves one request after another.
  struct worker final : rpc_item_writer, answer_room {
    explicit worker(peer_state& in) : of(in) { request.room = this; }

    peer_state& of;
    asio::cancellation_signal stop;
    stop_t stopped = stop_t::no;  ///< a stopped worker exits after this request
    parked* idle = nullptr;       ///< waits for its next request

    std::uint64_t id = 0;
    const rpc_service::entry* handler = nullptr;  ///< null while idle
    byte_buffer arguments;
    rpc_request request;
    rpc_reply reply;
    std::int64_t credit = 0;
    parked* waiting_for_credit = nullptr;
    backlog::method_load* load = nullptr;  ///< null once the handler has ended
    bool has_started = false;
    bool has_turn = false;  ///< for its next item

    awaitable<void> write(bytes_view item) override { return of.write_items(*this, item, item.size()); }
    awaitable<void> write_in_pieces(bytes_view answer, std::size_t item_bytes) override {
      if (answer.empty()) return rpc_item_writer::write_in_pieces(answer, item_bytes);
      return of.write_items(*this, answer, item_bytes);
    }
    [[nodiscard]] bool lacks_credit() const noexcept { return credit <= 0 && handler->stream; }
    [[nodiscard]] bool has_room() const noexcept override { return !lacks_credit() && of.backlog_.is_free_for({}); }
    awaitable<void> wait_for_room() override {
      co_await of.wait_for_credit(*this);
      if (!has_room()) co_await of.wait_for_turn(nullptr, 0);
      has_turn = true;
    }
  };

  struct unsent_mark;
  struct queued_turn;
  awaitable<void> write_items(worker& me, bytes_view rest, std::size_t item_bytes);
  awaitable<void> wait_for_credit(worker& me);
  awaitable<void> wait_for_turn(backlog::method_load* starts, std::size_t argument_bytes);
  void give_turns_soon();
  void give_turns();
  void end_handler(worker& me);
  bool postpone_answer(worker& me);

  struct worker_end {
    std::shared_ptr<peer_state> self;
    typename std::list<worker>::iterator place;
    worker_end(std::shared_ptr<peer_state> of, typename std::list<worker>::iterator at) noexcept
        : self(std::move(of)), place(at) {}
    worker_end(worker_end&&) noexcept = default;
    worker_end& operator=(worker_end&&) = delete;
    ~worker_end() {
      if (self) finish();
    }
    void operator()(std::exception_ptr) {  // only its own cancellation
      finish();
      self.reset();
    }
    void finish() {
      self->end_handler(*place);
      self->served_.erase(place->id);
      self->workers_.erase(place);
      self->work_ended.notify_all();
    }
  };

  void interrupt(worker& of, stop_t why);

  template <class Choose>
  void interrupt_all(Choose chosen) {
    // Advance first: a worker that ends inside emit() erases itself.
    for (auto each = workers_.begin(); each != workers_.end();) {
      worker& next = *each++;
      if (chosen(next)) interrupt(next, stop_t::by_server);
    }
  }

  awaitable<void> serve(worker& me);

  struct encoded_answer {
    rpc_kind kind;
    std::array<std::byte, rpc_failure_prefix_bytes> prefix;
    std::array<bytes_view, 2> parts;
  };

  static void encode(worker& me, encoded_answer& answer) {
    answer.parts = {};
    if (me.reply.failed()) {
      answer.kind = rpc_kind::failure;
      answer.prefix = rpc_failure_message{rpc_cause::handler, me.reply.code(), {}}.encode_prefix();
      answer.parts = {bytes_view(answer.prefix), as_bytes(me.reply.text())};
    } else if (me.handler->unary) {
      answer.kind = rpc_kind::reply;
      answer.parts[0] = me.reply.body().view();
    } else {
      answer.kind = rpc_kind::end;
    }
  }

  bool try_answer(worker& me);
  awaitable<void> answer(worker& me);

  // --- incoming frames; these return false for a protocol violation

  bool handle(const frame_view& frame) {
    switch (static_cast<rpc_kind>(frame.kind)) {
      case rpc_kind::request: return handle_request(frame);
      case rpc_kind::reply: return handle_reply(frame);
      case rpc_kind::failure: return handle_failure(frame);
      case rpc_kind::item: return handle_item(frame);
      case rpc_kind::end: return handle_end(frame);
      case rpc_kind::cancel: return handle_cancel(frame);
      case rpc_kind::credit: return handle_credit(frame);
      case rpc_kind::goodbye: return handle_goodbye(frame);
    }
    return false;
  }

  bool handle_request(const frame_view& frame);
  void start(std::uint64_t id, const rpc_request_message& message, const rpc_service::entry& handler,
             backlog::method_load& load);

  bool handle_reply(const frame_view& frame);
  bool handle_failure(const frame_view& frame);
  bool handle_item(const frame_view& frame);
  bool handle_end(const frame_view& frame);
  bool handle_cancel(const frame_view& frame);
  bool handle_credit(const frame_view& frame);

  bool handle_goodbye(const frame_view& frame) {
    peer_closing_ = true;
    say_goodbye();
    if (next_check_ == never) start_liveness_checks();  // the peer may vanish before it ends the connection
    work_ended.notify_all();
    return frame.id == 0 && frame.payload.empty();
  }

  void say_goodbye() {
    channel.retire();
    if (!std::exchange(said_goodbye_, true)) send_control({rpc_kind::goodbye, {}, 0, 0});
  }

  static rpc_status overloaded_there(std::uint32_t limit);

  // --- liveness

  void start_liveness_checks();

  // Returns false if it aborted the connection. It counts silent checks instead of elapsed time, so that a process that
  // was itself stopped reads its socket before it blames the peer.
  bool check_liveness(time_point now);

  void send_probe();

  // --- ending calls

  static rpc_status unknown_outcome(errc code) { return rpc_status(code, /*unknown=*/true); }

  void end_call(call& of, rpc_status status);
  void end_call_now(call& of, rpc_status status);
  void end_call_later(call& of, rpc_status status, parked::batch& woken);
  time_point sweep(time_point now);
  void extend_drain(time_point now);
  void report_progress(time_point now);

  static constexpr int checks_per_limit = 4;               // liveness checks per silence_limit
  static constexpr std::size_t max_kept_bytes = 64 << 10;  // an idle worker frees larger buffers

  alarm<Env> alarm_;
  backlog backlog_;
  bool gives_turns_ = false;  // give_turns() is posted or running
  time_point halve_guesses_at_ = never;
  static constexpr duration progress_interval = std::chrono::milliseconds(250);
  time_point next_progress_ = never;
  call_table<call> calls_;
  std::size_t spare_growth_ = stream_window::connection_growth;
  served_table<worker> served_;
  std::list<worker> workers_;
  std::vector<worker*> idle_;
  std::deque<control> controls_;
  bool sending_controls_ = false;
  bool closing_ = false;       // close() was called here
  bool said_goodbye_ = false;  // this side starts no more calls
  bool peer_closing_ = false;  // the peer sent goodbye and starts no more calls
  bool ended_ = false;         // the channel has ended
  time_point drain_until_ = never;
  std::uint64_t drain_activity_ = 0;  // the channel's signs_of_life() when drain_until_ was set
  bool drain_expired_ = false;
  bool has_late_answer_ = false;   // a long one, which the peer's goodbye does not confirm
  bool is_unanswered_ = false;     // a call was given up, and the peer has been silent since
  time_point next_check_ = never;  // liveness is checked only while this side waits for the peer
  duration idle_limit_{0};
  time_point extended_at_{};
  std::uint64_t last_activity_ = 0;  // the channel's signs_of_life() at the last check
  int silent_checks_ = 0;
};

}  // namespace lockstep::detail

#include "lockstep/rpc/detail/peer_calls.hpp"
#include "lockstep/rpc/detail/peer_requests.hpp"
