// network: the connections between simulated machines, and their faults.
#pragma once

#include "lockstep/sim/detail/connection.hpp"
#include "lockstep/sim/process.hpp"

#include <algorithm>
#include <cassert>
#include <memory>
#include <span>
#include <string>
#include <vector>

namespace lockstep::sim {

/// The latency, bandwidth and buffers of all simulated connections, before any fault.
struct network_options {
  network_options() {}

  duration latency = std::chrono::microseconds(200);  ///< the minimum one-way delay
  duration jitter = std::chrono::microseconds(300);   ///< the maximum random addition to it
  std::uint64_t bytes_per_second = 0;                 ///< per direction of a connection; 0: unlimited
  std::size_t buffer_bytes = std::size_t{64} << 10;   ///< written but unread bytes, per direction
  double partial = 0.0;                               ///< the probability that a read or write is short
  std::size_t backlog = 128;                          ///< connections that wait to be accepted; more are dropped
  duration give_up = std::chrono::seconds(30);        ///< how long a sender retransmits before it gets timed_out
  duration resend = std::chrono::seconds(1);          ///< the connect retry interval, and most delay after a partition
  double lost_by_resets = 0.25;                       ///< the probability that a reset loses the bytes ahead of it
};

/// The part of a node that the network uses.
struct machine {
  std::uint32_t index = 0;
  std::string name;
  bool powered = true;
  bool stopped = false;  ///< as a paused virtual machine

  /// The machine's address: 10.0.0.1 for the first, and so on.
  [[nodiscard]] std::string ip() const { return "10.0.0." + std::to_string(index + 1); }
  /// Whether packets reach it: it has power and is not paused.
  [[nodiscard]] bool hears() const noexcept { return powered && !stopped; }
};

class stream;
class acceptor;

/// The connections between simulated machines, and their faults.
///
/// A connection carries bytes as TCP does: in order, without duplicates, and without loss while both ends are up.
/// - Bytes held up by a partition arrive when it ends. A sender that is held up for `give_up` gets timed_out.
/// - A one-way partition also drops acknowledgements, so the sender times out and cannot reuse its buffer.
/// - A reset loses the bytes in flight.
/// - A process that dies closes its connections. A machine that loses power sends nothing, so its peer stays half-open
///   until it sends something to the restarted machine.
///
/// A connection opens with a three-way handshake, and the server can accept it after the third message. A reset arrives
/// after the bytes sent before it. Some of those may be missing, because they are not retransmitted (RFC 9293, section
/// 3.5.2; for a reset after a gap, RFC 5961, section 3.2).
class network {
 public:
  /// Use world::net().
  explicit network(world& owner);
  network(const network&) = delete;

  network_options options;

  /// Gives a machine its index, and paths to all others. world::add_node() does this.
  void add(machine& joined);

  // --- faults

  /// Drops all traffic from one machine to another, in that direction only. Calls nest: each needs one unblock().
  void block(const machine& sender, const machine& receiver) { ++path(sender, receiver).blocked; }
  /// Undoes one block() of this direction.
  void unblock(const machine& sender, const machine& receiver);
  /// Whether any block() or isolate() is in effect for this direction.
  [[nodiscard]] bool blocked(const machine& sender, const machine& receiver) const {
    return path(sender, receiver).blocked != 0;
  }

  /// Blocks both directions between `target` and every other machine that exists now. Calls nest, also with block().
  void isolate(const machine& target);
  /// Undoes the earliest isolate() of `target` that is still in effect, if there is one.
  void rejoin(const machine& target);

  /// Sets the extra latency from one machine to another.
  void delay(const machine& sender, const machine& receiver, duration extra) { path(sender, receiver).extra = extra; }
  /// Limits each connection in this direction. 0 removes this limit.
  void limit_bandwidth(const machine& sender, const machine& receiver, std::uint64_t bytes_per_second) {
    path(sender, receiver).bytes_per_second = bytes_per_second;
  }

  /// Sets the probability that a delivery has one byte altered without TCP's checksum noticing, as by a broken network
  /// card or proxy.
  void corrupt(const machine& sender, const machine& receiver, double how_often) {
    path(sender, receiver).corrupted = how_often;
  }
  /// How many bytes corrupt() has altered so far, on all paths.
  [[nodiscard]] std::uint64_t bytes_corrupted() const noexcept { return bytes_corrupted_; }

  /// Resets all connections between two machines and returns their number. Bytes in flight are lost.
  std::size_t reset(const machine& a, const machine& b);

  /// The bytes that all connections have carried in that direction, with retransmissions.
  [[nodiscard]] std::uint64_t bytes_sent(const machine& sender, const machine& receiver) const {
    return path(sender, receiver).bytes_sent;
  }
  /// The number of connections in the whole world that have not ended. Use it to find leaks.
  [[nodiscard]] std::size_t open_connections() const { return connections_.size(); }
  /// Whether a process can open `count` more files and connections.
  [[nodiscard]] bool descriptors_left(const process& owner, std::size_t count) const;

  // --- for the simulated environment

  /// The faults and the traffic of one direction between two machines.
  struct path_state {
    int blocked = 0;
    duration extra{0};
    std::uint64_t bytes_per_second = 0;
    double corrupted = 0.0;
    std::uint64_t bytes_sent = 0;
  };
  /// The state of one direction; valid until a machine is added.
  [[nodiscard]] path_state& path(const machine& sender, const machine& receiver) {
    return paths_[sender.index][receiver.index];
  }
  /// The state of one direction; valid until a machine is added.
  [[nodiscard]] const path_state& path(const machine& sender, const machine& receiver) const {
    return paths_[sender.index][receiver.index];
  }

  /// Draws the arrival time of a packet that is sent now.
  [[nodiscard]] std::int64_t arrival(const machine& sender, const machine& receiver);

  /// The bandwidth of one direction of a connection, in bytes per second; 0 if unlimited.
  [[nodiscard]] std::uint64_t rate(const machine& sender, const machine& receiver) const;

  /// Draws how many of `most` bytes a read or write transfers.
  [[nodiscard]] std::size_t part_of(std::size_t most);

  /// The corruption of one delivery.
  struct damage {
    std::uint64_t offset = 0;
    std::byte flipped{0};  ///< none: no byte is altered
  };
  /// Draws whether and where a delivery of `count` bytes is altered.
  [[nodiscard]] damage drawn_damage(const machine& sender, const machine& receiver, std::uint64_t count);
  /// Finds a machine by name or IP address; loopback means `sender`. Returns null for an unknown host.
  [[nodiscard]] machine* resolve(const machine& sender, const std::string& host);
  /// The listener on that port or socket path of `host`; null if there is none.
  [[nodiscard]] detail::listener* listening(const machine& host, const address& endpoint);
  /// Makes a listener reachable, or reports that its address cannot be used.
  void listen(detail::listener& added, error_code& ec);
  /// Frees a listener's address.
  void unlisten(detail::listener& gone);
  /// Picks a port on which `host` does not listen.
  std::uint16_t free_port(const machine& host);

  /// Keeps a new connection alive, and within the reach of faults, until ended().
  void opened(std::shared_ptr<detail::connection> added);
  /// Drops the network's reference to a connection.
  void ended(const detail::connection* gone);
  /// A process ends: its connections close, or fall silent when the machine has no power.
  void abandon(const process& ended);
  /// Drops the machine's unsent bytes.
  void lose_power(const machine& gone);

  /// The world that owns this network.
  [[nodiscard]] world& in() const noexcept { return in_; }
  /// The network's own stream. A draw from it changes the later latencies of this seed.
  [[nodiscard]] random_stream& random() noexcept { return random_; }

 private:
  struct isolation {
    const machine* target;
    std::size_t machines;  // how many existed at the time
  };

  world& in_;
  random_stream random_;
  random_stream damage_;
  std::uint64_t bytes_corrupted_ = 0;
  std::vector<machine*> machines_;
  std::vector<std::vector<path_state>> paths_;
  std::vector<isolation> isolations_;
  std::vector<detail::listener*> listeners_;
  std::vector<std::shared_ptr<detail::connection>> connections_;
  std::uint16_t next_port_ = 40000;
};

/// One end of a simulated connection, see environment_stream.
class stream {
 public:
  using executor_type = asio::any_io_executor;

  /// Programs get their streams from env::connect() and acceptor::accept().
  stream(std::shared_ptr<detail::connection> connection, unsigned side, asio::any_io_executor executor)
      : on_(std::move(connection)), side_(side), executor_(std::move(executor)) {}
  // The stream that is moved from keeps its executor, as Asio's do.
  /// Takes the connection of `other`.
  stream(stream&& other) noexcept : on_(std::move(other.on_)), side_(other.side_), executor_(other.get_executor()) {}
  /// Closes this connection, and takes that of `other`.
  stream& operator=(stream&& other) noexcept;
  ~stream() { close(); }

  /// The executor on which reads and writes complete.
  [[nodiscard]] executor_type get_executor() const { return executor_; }

  /// Reads the bytes that have arrived, or waits for some, as Asio's AsyncReadStream requires.
  template <class Buffers, class Token>
  auto async_read_some(const Buffers& buffers, Token&& token) {
    const auto& into = *asio::buffer_sequence_begin(buffers);
    return asio::async_initiate<Token, void(error_code, std::size_t)>(
        start_io{this, detail::io_kind::read, static_cast<std::byte*>(asio::mutable_buffer(into).data()),
                 asio::mutable_buffer(into).size()},
        token);
  }

  /// Writes some of the bytes, perhaps not all, as Asio's AsyncWriteStream requires.
  template <class Buffers, class Token>
  auto async_write_some(const Buffers& buffers, Token&& token) {
    const asio::const_buffer from(*asio::buffer_sequence_begin(buffers));
    return asio::async_initiate<Token, void(error_code, std::size_t)>(
        start_io{this, detail::io_kind::write, const_cast<std::byte*>(static_cast<const std::byte*>(from.data())),
                 from.size()},
        token);
  }

  /// Writes what fits without waiting. @return the bytes written; 0 with would_block if the buffer is full.
  std::size_t write_now(std::span<const bytes_view> gather, error_code& ec);
  /// The peer reads the end of the stream after the bytes already sent. This side can still receive.
  void shutdown_send(error_code& ec) { on_->end_sending(side_, ec); }
  /// Closes both directions at once. Pending operations complete with operation_aborted.
  void close();
  /// The peer's address as text, for messages.
  [[nodiscard]] std::string remote_address() const { return on_->at(1 - side_).local.to_string(); }

 private:
  struct start_io {
    stream* self;
    detail::io_kind kind;
    std::byte* data;
    std::size_t size;

    template <class Handler>
    void operator()(Handler&& handler) const {
      using kept = detail::parked_handler<std::decay_t<Handler>>;
      detail::connection& on = *self->on_;
      const unsigned side = self->side_;
      asio::cancellation_slot slot = asio::get_associated_cancellation_slot(handler);
      auto parked = std::make_unique<kept>(std::decay_t<Handler>(std::forward<Handler>(handler)), self->executor_);
      error_code ec;
      const std::size_t done =
          kind == detail::io_kind::read ? on.read(side, {data, size}, ec) : on.write(side, {data, size}, ec);
      if (ec != asio::error::would_block) return parked->complete(ec, done);
      on.park(side, kind, std::move(parked), data, size);
      if (slot.is_connected()) {
        slot.assign(
            [kept_alive = self->on_, side, what = kind, serial = on.last_serial()](asio::cancellation_type type) {
              if (type != asio::cancellation_type::none) kept_alive->cancel(side, what, serial);
            });
      }
    }
  };

  std::shared_ptr<detail::connection> on_;
  unsigned side_;
  asio::any_io_executor executor_;
};

/// A listening socket, see environment_acceptor.
class acceptor {
 public:
  acceptor() = default;
  /// Use env::listen().
  acceptor(network& net, process& owner, machine& host, const address& endpoint, error_code& ec);
  acceptor(acceptor&&) noexcept = default;
  /// Stops listening, and takes the socket of `other`.
  acceptor& operator=(acceptor&& other) noexcept;
  ~acceptor() { close(); }

  /// Waits for the next connection. @throws system_error, with operation_aborted if it is cancelled.
  awaitable<stream> accept();
  /// The listening address, with the actual port if 0 was requested.
  [[nodiscard]] address local_address() const { return listener_ ? listener_->where : address(); }

  /// Stops listening. Connections that were already accepted stay open.
  void close();

 private:
  network* on_ = nullptr;
  std::shared_ptr<detail::listener> listener_;
};

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/connection_impl.hpp"
#include "lockstep/sim/detail/network_impl.hpp"
#endif
