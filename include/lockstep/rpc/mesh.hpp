// mesh: connects every member of a cluster to every other, for blocks that exchange messages.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/rpc/backoff.hpp"
#include "lockstep/rpc/mesh_link.hpp"

#include <algorithm>
#include <array>
#include <cassert>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace lockstep {

/// The frame kinds that lockstep's blocks send over a mesh. A program's own kinds start at 16.
enum class mesh_kind : std::uint8_t { election = 1, membership = 2, sequencer = 3 };

/// This node's identity in a mesh, and the timeouts of its connections.
struct mesh_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  mesh_options() {}

  std::string cluster;  ///< at most max_cluster_bytes long; the same on every node
  node_id id = 0;       ///< not 0
  std::string purpose = "mesh";
  /// The incarnation, which distinguishes this node from another with the same id. It is a random number, either stored
  /// with the node's data or drawn at each start. If it is 0, the mesh uses channel.features, or else draws one.
  std::uint64_t life = 0;
  /// Sizes and timeouts; the mesh fills in the identity. An unset keepalive or idle_timeout derives from silence_limit.
  channel_options channel;
  duration connect_timeout = std::chrono::seconds(1);
  duration reconnect_least = std::chrono::milliseconds(20);  ///< see backoff
  duration reconnect_most = std::chrono::seconds(1);
  /// An outgoing connection is dropped after this much silence. An incoming one ends when its node drops or replaces
  /// it, or after channel.idle_timeout if that is set.
  duration silence_limit = std::chrono::seconds(2);
};

/// A change in the connection to another node. Retries that fail in the same way are reported once.
struct mesh_event {
  enum class what : std::uint8_t {
    connected,
    lost,         ///< the connection broke, and the mesh reconnects
    unreachable,  ///< an attempt failed for a different reason than the previous one
  };
  what is = what::connected;
  node_id node = 0;  ///< 0 if the address does not belong to a member
  address where;
  error_code error;  ///< wrong_cluster, wrong_node (also for a duplicate of this node's id), or a system error
  std::string text;  ///< "Failed to connect to node 3 at 127.0.0.1:5003: Connection refused"
};

/// The status of one member, for display.
struct mesh_peer {
  node_id id = 0;
  address where;
  bool connected = false;
  std::string trouble;  ///< the text of the last event while it is not connected
};

/// Connects every member of a cluster to every other, for blocks that exchange messages.
///
/// @code
/// lockstep::mesh_options options;
/// options.cluster = "chat";
/// options.id = 2;
/// lockstep::mesh mesh(env, options);
/// mesh.on(kind, [&](node_id from, const frame_view& frame) { return block.hear(from, frame); });
/// lockstep::server_options serving;
/// serving.channel = mesh.hello();
/// lockstep::server server(env, env.listen(where, ec), serving);
/// server.on(options.purpose, [&](lockstep::channel& from) { return mesh.serve(from); });
/// mesh.set_members({{1, {"10.0.0.1", 5001}}, {2, {"10.0.0.2", 5001}}, {3, {"10.0.0.3", 5001}}});
/// mesh.post(3, kind, id, payload);
/// @endcode
///
/// Each node dials every other member and reconnects with backoff. It sends only on connections that it dialled, and
/// receives on those that it accepted. So it can send to a node as soon as that node is reachable again.
///
/// The frames from one node are handled one at a time, in the order in which they were sent.
///
/// Limits: frames are lost with their connection, so repeat unanswered requests in on_renewal(). Bulk data delays other
/// frames on the same mesh, such as heartbeats. Give it a second mesh, with another purpose, on the same server:
///
/// @code
/// data_options.purpose = "data";
/// data_options.channel = mesh.hello();   // shares this node's incarnation and the first mesh's admission check
/// lockstep::mesh data(env, data_options);
/// serving.channel = data.hello();
/// @endcode
///
/// The mesh must outlive the sessions that it serves; close() ends them.
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class basic_mesh {
 public:
  using channel_type = basic_channel<Env>;
  /// Handles the frames of one node in sequence, and those of different nodes concurrently. The frame is valid until
  /// the handler ends. An exception closes the connection that carried the frame.
  using handler = std::function<awaitable<void>(node_id sender, const frame_view& frame)>;
  using listener = std::function<void(const mesh_event&)>;

  /// `env` must outlive the mesh.
  basic_mesh(Env& env, mesh_options options);
  basic_mesh(const basic_mesh&) = delete;
  basic_mesh& operator=(const basic_mesh&) = delete;
  ~basic_mesh();

  /// Registers the one handler for `kind`, which is 1 to 255. Call it before the first connection.
  basic_mesh& on(std::uint8_t kind, handler callback);
  /// Registers the handler for the frames of one of lockstep's own blocks.
  basic_mesh& on(mesh_kind kind, handler callback) { return on(static_cast<std::uint8_t>(kind), std::move(callback)); }

  /// Adds a listener, which receives every event and must not throw. Call it before the first connection.
  basic_mesh& on_event(listener callback);
  /// Adds a listener for each new connection to or from a node. Earlier frames in that direction may be lost.
  basic_mesh& on_renewal(std::function<void(node_id other)> callback) {
    renewals_.push_back(std::move(callback));
    return *this;
  }

  /// Sets mesh_options::life. Call it before hello() and the first connection.
  void set_life(std::uint64_t incarnation) noexcept { options_.life = incarnation; }

  /// Sets the nodes to connect to, which may include this one. A connection to a removed member stays open until it
  /// ends by itself, so that final messages still arrive.
  void set_members(const std::map<node_id, address>& members);

  /// Sends a copy of a frame without suspending. For `id` and `flags`, see basic_channel::send().
  /// @return false if there is no connection or its queue is full.
  bool post(node_id receiver, std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
            std::uint8_t flags = frame_flag::none);
  /// Sends a copy of a payload in one piece. @return false if there is no connection or its queue is full.
  bool post(node_id receiver, std::uint8_t kind, std::uint64_t id, bytes_view payload,
            std::uint8_t flags = frame_flag::none) {
    return post(receiver, kind, id, std::span<const bytes_view>(&payload, 1), flags);
  }

  /// Sends a frame to an address, which need not belong to a member. Without a connection, the mesh makes one attempt
  /// to connect and queues a few frames meanwhile.
  void post(const address& receiver, std::uint8_t kind, std::uint64_t id, bytes_view payload);

  /// Sends a frame, and waits while the queue is full. `parts` and their bytes must stay valid until completion.
  /// @return no error if the connection took the frame; otherwise not_connected, the connection's error, or timed_out
  ///   if the frame was withdrawn at `deadline`.
  /// Cancellation: the frame is withdrawn, or sent whole.
  awaitable<error_code> send(node_id receiver, std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
                             std::uint8_t flags = frame_flag::none, time_point deadline = time_point::max());

  /// Receives the frames of an accepted connection until it ends. Use it as a server's session.
  awaitable<void> serve(channel_type& accepted);

  /// Returns the channel options for the server. They identify this node, and refuse other clusters and a second
  /// process with a member's id. Do not use them after the mesh is destroyed.
  [[nodiscard]] channel_options hello() const;

  /// Ends all connections and waits for their handlers. Idempotent. Cancellation: not honoured.
  awaitable<void> close() { return closing_.run(close_parts()); }

  /// This node's id, as it appears in the handshakes.
  [[nodiscard]] node_id id() const noexcept { return options_.id; }
  /// The name that every peer must present.
  [[nodiscard]] const std::string& cluster() const noexcept { return options_.cluster; }
  /// This node's incarnation; see mesh_options::life.
  [[nodiscard]] std::uint64_t life() const noexcept { return options_.life; }
  /// Whether frames can be sent to that member.
  [[nodiscard]] bool connected(node_id receiver) const noexcept;
  /// Whether that member is connected, and when long frames to and from it last made progress.
  [[nodiscard]] mesh_link link_to(node_id other) const noexcept;
  /// Whether that incarnation of a node (see mesh_options::life) is connected, in either direction.
  [[nodiscard]] bool connected_process(node_id id, std::uint64_t incarnation) const noexcept;
  /// Returns the status of all members except this node.
  [[nodiscard]] std::vector<mesh_peer> status() const;

 private:
  struct waiting_frame {
    std::uint8_t kind = 0;
    std::uint64_t id = 0;
    byte_buffer payload;
  };
  // The outgoing connection to one address. It is kept while its coroutine runs or it leads to a member. Other routes
  // remain until drop_unused_routes(), so that a repeated failure is reported once.
  struct route {
    address where;
    node_id member = 0;                    // 0: the address does not belong to a member
    node_id reached = 0;                   // the node that last answered; it may have several addresses
    channel_type* over = nullptr;          // while connected
    std::vector<waiting_frame> waiting;    // frames queued until the connection is up
    typename Env::timer* pause = nullptr;  // while it waits for the next attempt
    std::string trouble;                   // the last failure since the last connection
    bool running = false;
    duration round_trip = duration::max();
    bool is_own = false;  // this node listens there
  };
  struct session {
    node_id from = 0;
    channel_type* over = nullptr;
  };
  static constexpr std::size_t max_waiting = 8;
  static constexpr std::size_t max_routes = 1024;

  [[nodiscard]] const route* find(node_id member) const noexcept;
  route* route_to(const address& where);
  void begin(route& to);
  awaitable<void> keep_connected(route& to);
  awaitable<void> connect(route& to, std::string& refused);
  void connected(route& to, channel_type& over);
  void lost(route& to, error_code error);
  void failed(route& to, error_code error, const std::string& refused);
  void drop_unused_routes();
  [[nodiscard]] static std::string name_of(const route& to);
  awaitable<void> receive_from(node_id from, channel_type& over);
  awaitable<void> wait_for_earlier(const session& self);
  static awaitable<void> close_channel(channel_type closing);
  [[nodiscard]] std::optional<refusal> admit(const peer_info& peer) const;
  void notify(mesh_event::what is, const route& about, error_code error, std::string text) const;
  awaitable<void> close_parts();

  Env& env_;
  mesh_options options_;
  std::map<std::uint8_t, handler> handlers_;
  std::vector<listener> listeners_;
  std::vector<std::function<void(node_id)>> renewals_;
  std::list<route> routes_;
  std::list<session> sessions_;
  task_group dialling_;
  wait_list session_ended_;
  gate gate_;  // held by serve()
  close_once closing_{env_.get_executor()};
};

using mesh = basic_mesh<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_mesh<real::env>;
#endif

}  // namespace lockstep

#include "lockstep/rpc/detail/mesh_impl.hpp"
