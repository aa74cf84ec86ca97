// The `frames` scenario's record of sent frames, and the checks on each received frame.
#pragma once

#include "connections.hpp"

#include "lockstep/base/checksum.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/sim/check/prefix.hpp"

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <span>

namespace lockstep::scenarios::frames_scenario {

/// One direction of one connection.
struct one_way {
  explicit one_way(std::uint64_t number) : id(number), certain("direction " + std::to_string(number)) {}

  // A frame whose send may have been cancelled or timed out.
  struct doubtful_frame {
    std::uint64_t number = 0;
    std::uint64_t hash = 0;
    std::uint64_t preceding = 0;  ///< the number of certain frames before it
    bool withdrawn = false;       ///< it must not arrive
  };

  const std::uint64_t id;
  sim::check::delivered_prefix certain;
  std::uint64_t sent = 0;
  std::uint64_t delivered = 0;
  std::uint64_t bytes_under_way = 0;  ///< of certain frames, headers included
  std::deque<doubtful_frame> doubtful;
  std::uint64_t last_doubtful = 0;
  bool received = false;                   ///< by one connection
  const channel_type* receiver = nullptr;  ///< while that lives
  bool flushed = false;                    ///< all of it was handed to the stream, and its sender lived to see it
  duration closing_until{0};               ///< while the sender is in close(): the deadline for sending the rest
};

struct client_progress {
  std::uint64_t to_server = 0;
  std::uint64_t to_client = 0;
};

struct frames_book {
  explicit frames_book(sim::simulation& of) : wrong(of) {}

  findings wrong;
  std::size_t max_frame_bytes = 0;
  std::size_t largest_read_buffer = 4096;
  std::map<std::uint64_t, std::shared_ptr<one_way>> ways;
  std::uint64_t last_way = 0;
  std::map<node_id, client_progress> clients;
  std::uint64_t strangers_refused = 0;
  std::uint64_t mutes_dropped = 0;

  std::shared_ptr<one_way> open() {
    const std::uint64_t number = ++last_way;
    return ways[number] = std::make_shared<one_way>(number);
  }
};

enum class side : std::uint8_t { client, server };

/// The kinds of frames.
enum class sent_as : std::uint8_t { certain = 7, doubtful = 200 };

inline std::uint64_t hash_of(std::uint8_t kind, std::uint64_t id, bytes_view payload) {
  return xxh3_64(payload) ^ (id * 0x9e3779b97f4a7c15u) ^ kind;
}

// A self-checked payload ends with the hash of its preceding bytes.
inline constexpr std::size_t own_check_bytes = 8;

inline void add_own_check(std::vector<std::byte>& payload) {
  const bytes_view checked = bytes_view(payload).first(payload.size() - own_check_bytes);
  store_le<std::uint64_t>(payload.data() + checked.size(), xxh3_64(checked));
}

inline bool has_own_check(bytes_view payload) {
  if (payload.size() < own_check_bytes) return false;
  const bytes_view checked = payload.first(payload.size() - own_check_bytes);
  return load_le<std::uint64_t>(payload.data() + checked.size()) == xxh3_64(checked);
}

/// The state that the coroutines of one side of a connection share. It lives in exchange()'s frame.
struct session {
  session(sim::env& env, channel_type& channel, frames_book& book, node_id client, bool is_server)
      : on(env),
        over(channel),
        know(book),
        out(book.open()),
        of(client),
        at_server(is_server),
        changed(env.get_executor()) {}
  session(const session&) = delete;
  ~session() {
    if (in) in->receiver = nullptr;
  }

  sim::env& on;
  channel_type& over;
  frames_book& know;
  const std::shared_ptr<one_way> out;
  std::shared_ptr<one_way> in;  ///< known from the first frame on
  const node_id of;             ///< the client's
  const bool at_server;
  std::size_t senders = 0;
  bool stopping = false;
  bool damaged = false;  ///< a self-checked payload was altered
  wait_list changed;

  void stop() {
    stopping = true;
    changed.notify_all();
  }

  void check_queue() const {
    // The queue may exceed its limit by one frame, plus the rest of a cancelled one.
    const channel_options& options = over.options();
    const std::size_t most = options.send_queue_bytes + 2 * (options.max_frame_bytes + frame_header_bytes) + 4096;
    know.wrong.must(over.queued_bytes() <= most, "a channel has queued " + std::to_string(over.queued_bytes()) +
                                                     " bytes where at most " + std::to_string(most) + " are allowed");
    check_under_way();
  }

  // Undelivered bytes are in the queue, in the network, or at the receiver, which waits for at most one full frame. A
  // closing receiver drops bytes, so it is not checked.
  void check_under_way() const {
    if (!out->receiver || !out->receiver->is_open()) return;
    constexpr std::size_t most_senders = 6;
    const channel_options& options = over.options();
    const std::size_t frame = options.max_frame_bytes + frame_header_bytes;
    const std::size_t most = options.send_queue_bytes + on.on().in().net().options.buffer_bytes +
                             know.largest_read_buffer + (most_senders + 1) * frame;
    know.wrong.must(out->bytes_under_way <= most, std::to_string(out->bytes_under_way) + " bytes are under way where " +
                                                      std::to_string(most) + " have room");
  }

  void got(const frame_view& frame) {
    check_queue();
    if ((frame.flags & frame_flag::self_checked) != 0 && !has_own_check(frame.payload)) {
      know.wrong.must(know.wrong.bytes_altered(), "a payload was altered, and not by the network");
      damaged = true;
    }
    if (damaged) return;  // the receiver ends the connection
    if (frame.payload.size() >= 8) {
      const auto id = load_le<std::uint64_t>(frame.payload.data());
      if (!in) {
        const auto found = know.ways.find(id);
        know.wrong.must(found != know.ways.end(), "a frame names an unknown direction: " + std::to_string(id));
        if (found == know.ways.end()) return;
        know.wrong.must(!found->second->received, "two connections brought frames of direction " + std::to_string(id));
        in = found->second;
        in->received = true;
        in->receiver = &over;
      }
      know.wrong.must(in->id == id, "a connection brought frames of direction " + std::to_string(in->id) + " and of " +
                                        std::to_string(id));
    }
    know.wrong.must(in != nullptr, "a short frame came first");
    if (!in) return;
    const std::uint64_t hash = hash_of(frame.kind, frame.id, frame.payload);
    if (frame.kind == static_cast<std::uint8_t>(sent_as::certain)) {
      know.wrong.must(in->certain.delivered(frame.id, hash));
      ++in->delivered;
      in->bytes_under_way -= frame_header_bytes + frame.payload.size();
    } else {
      got_doubtful(frame.id, hash);
    }
    client_progress& progress = know.clients[of];
    ++(at_server ? progress.to_server : progress.to_client);
  }

  void got_doubtful(std::uint64_t number, std::uint64_t hash) {
    const std::string frame = "doubtful frame " + std::to_string(number) + " of direction " + std::to_string(in->id);
    while (!in->doubtful.empty() && in->doubtful.front().number < number) in->doubtful.pop_front();
    if (in->doubtful.empty() || in->doubtful.front().number != number) {
      return know.wrong.must(false, frame + " was delivered twice, too late, or never sent");
    }
    const one_way::doubtful_frame sent = in->doubtful.front();
    in->doubtful.pop_front();
    know.wrong.must(sent.hash == hash, frame + " was changed");
    know.wrong.must(!sent.withdrawn, frame + " was delivered although it had been withdrawn");
    know.wrong.must(sent.preceding == in->delivered, frame + " was sent after " + std::to_string(sent.preceding) +
                                                         " others and delivered after " +
                                                         std::to_string(in->delivered));
  }
};

}  // namespace lockstep::scenarios::frames_scenario
