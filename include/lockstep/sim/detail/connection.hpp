// connection: the state of one simulated TCP connection, and of a listening socket. sim/network.hpp has the contract.
#pragma once

#include "lockstep/async/wait_list.hpp"
#include "lockstep/sim/process.hpp"

#include LOCKSTEP_ASIO(asio/associated_allocator.hpp)
#include LOCKSTEP_ASIO(asio/associated_executor.hpp)

#include <algorithm>
#include <cassert>
#include <cstring>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <vector>

namespace lockstep::sim {
struct machine;
}

namespace lockstep::sim::detail {

enum class io_kind : std::uint8_t { read, write };

/// The completion handler of a read or write that has to wait.
struct parked_io {
  parked_io() = default;
  parked_io(const parked_io&) = delete;
  virtual ~parked_io() = default;
  virtual void complete(error_code ec, std::size_t bytes) = 0;
};

template <class Handler>
struct parked_handler final : parked_io {
  Handler handler;
  asio::any_io_executor fallback;
  parked_handler(Handler&& of, asio::any_io_executor executor)
      : handler(std::move(of)), fallback(std::move(executor)) {}
  void complete(error_code ec, std::size_t bytes) override {
    const auto executor = asio::get_associated_executor(handler, fallback);
    asio::post(executor, [taken = std::move(handler), ec, bytes]() mutable { std::move(taken)(ec, bytes); });
  }
};

struct pending_io {
  std::unique_ptr<parked_io> handler;
  std::byte* data = nullptr;
  std::size_t size = 0;
  std::uint64_t serial = 0;

  void complete(error_code ec, std::size_t bytes);
};

class connection;

/// A listening socket's state, shared by the acceptor and its running accept() calls.
struct listener : std::enable_shared_from_this<listener> {
  process* owner;
  machine* at;
  address where;
  std::deque<std::shared_ptr<connection>> backlog;
  wait_list arrived;
  bool open = true;

  listener(process& of, machine& on, address listened);
};

/// Two ends and the two directions between them. Side 0 is the client and side 1 the server.
class connection : public std::enable_shared_from_this<connection> {
 public:
  struct end {
    machine* at = nullptr;
    process* owner = nullptr;  // null until accepted, and when closed
    address local;
    bool open = true;
    error_code broken;  // if set, every operation fails with it
    pending_io reading;
    pending_io writing;
  };

  /// Creates the connection when the server answers the client's SYN.
  connection(network& net, machine& client, process& owner, machine& server, address server_at,
             const std::shared_ptr<listener>& asked);
  connection(const connection&) = delete;

  [[nodiscard]] const end& at(unsigned side) const noexcept { return ends_[side]; }
  /// The SYN-ACK has reached the client, whose end is now open. The server's end opens with the client's ACK or its
  /// first data.
  void answered();
  void accepted_by(process& owner) { ends_[1].owner = &owner; }
  /// Resets a connection that will never be accepted.
  void refuse();
  [[nodiscard]] bool between(const machine& a, const machine& b) const noexcept;
  std::size_t write(unsigned side, bytes_view from, error_code& ec);
  std::size_t read(unsigned side, mutable_bytes into, error_code& ec);
  void end_sending(unsigned side, error_code& ec);
  void close(unsigned side);

  /// Drops the bytes that `gone` has not sent yet.
  void lose_power(const machine& gone);

  /// Closes `side` because its process died. Pending handlers move to `doomed` and are never called.
  void abandon(unsigned side, std::vector<std::unique_ptr<parked_io>>& doomed);

  /// Resets both ends. Bytes in flight are lost.
  void reset();

  /// Resumes the traffic from one machine to the other after a partition.
  void heal(const machine& from, const machine& to);
  void park(unsigned side, io_kind kind, std::unique_ptr<parked_io> handler, std::byte* data, std::size_t size);
  [[nodiscard]] std::uint64_t last_serial() const noexcept { return serials_; }

  void cancel(unsigned side, io_kind kind, std::uint64_t serial);

 private:
  static constexpr std::uint64_t packet_bytes = 1460;  // bytes: one packet

  // The bytes that one side has written and the other has not read. The counters are offsets in the stream.
  struct direction {
    std::vector<std::byte> ring;
    std::uint64_t written = 0;
    std::uint64_t transmitted = 0;  // the end of the transmitted bytes
    std::uint64_t delivered = 0;
    std::uint64_t read = 0;
    std::uint64_t acknowledged = 0;  // `read` as the writer knows it; frees its buffer
    bool ended = false;
    bool end_transmitted = false;
    bool end_delivered = false;
    bool full = false;           // a write found no room
    bool stuck = false;          // held up by a partition, or by a machine that is down or paused
    bool held = false;           // has been stuck, and nothing arrived since
    bool awaits_ack = false;     // bytes arrived, but a partition drops their acknowledgement
    bool no_retransmit = false;  // lost bytes are not retransmitted
    bool pacing = false;         // transmit() is scheduled for busy_until
    std::int64_t busy_until = 0;
    std::uint64_t offered = 0;           // `written` at the last transmit()
    std::uint64_t before_computing = 0;  // later bytes wait until computed_at; see sim/compute.hpp
    std::int64_t computed_at = 0;
    std::int64_t last_arrival = 0;
    std::uint64_t attempt = 0;  // deliveries of earlier attempts are ignored
    std::uint64_t waits = 0;    // identifies the current timeout, see give_up_later()

    [[nodiscard]] std::size_t size() const noexcept { return static_cast<std::size_t>(written - read); }
    void alter(std::uint64_t at, std::byte flipped) { ring[at & (ring.size() - 1)] ^= flipped; }
    void put(bytes_view from);
    void take(mutable_bytes into);

   private:
    void copy(bytes_view from, std::uint64_t to);
    void grow(std::size_t needed);
  };

  enum class handshake : std::uint8_t {
    syn_received,  // the server has sent its SYN-ACK
    client_open,   // the client has received it
    finished,      // the server has received the ACK
  };

  // Sends the ACK of the handshake.
  void acknowledge(std::int64_t arrives);
  void acknowledged();

  // Drops the server's end of a connection that was not accepted.
  void forget();

  // Completes the handshake at the server. Returns false if the backlog is full.
  bool establish();
  [[nodiscard]] bool check(unsigned side, error_code& ec);
  void transmit(unsigned side);

  // A slow path sends in small pieces, so that a change of bandwidth takes effect soon.
  void transmit_later(unsigned side);

  // Schedules the bytes in flight to arrive at last_arrival.
  void schedule_arrival(unsigned side, process* receiver);

  // The receiving process is gone, so the bytes in flight arrive at its machine instead.
  void redirect_to_machine(unsigned side);
  void drop_unsent(unsigned side);
  void arrive(unsigned side, std::uint64_t up_to, bool ends, std::uint64_t attempt, std::int64_t sent);

  // Marks all undelivered bytes for retransmission.
  void hold_up(unsigned side);
  void give_up_later(unsigned side);
  void retry_later(unsigned side, std::uint64_t attempt);
  void drop_in_flight(unsigned side);

  // Sends the writer a window update, and wakes it if its buffer was full.
  void update_window(unsigned side);

  // Sends a reset from `side` and drops its unsent bytes.
  void send_reset(unsigned side);
  void reset_by(unsigned side);

  // The reset is lost, so the peer retransmits the bytes that caused it.
  void lose_reset(unsigned side);
  void break_end(unsigned side, error_code why);
  void wake_reader(unsigned side);
  void wake_writer(unsigned side);
  static void complete(pending_io& which, error_code ec);

  network& net_;
  const std::weak_ptr<listener> listener_;
  const duration begun_;
  handshake handshake_ = handshake::syn_received;
  end ends_[2];
  direction directions_[2];
  std::uint64_t serials_ = 0;
  duration resend_delay_{0};
};

}  // namespace lockstep::sim::detail
