// The protocol between a client and a node: rpc with the purpose "chat" and the cluster "chat". Pure.
//
// A client sends a `message`. With its number it is an `ordered_message`, which nodes keep and listeners receive.
//
//   status   no arguments; the reply is a node_status
//   submit   a message of a sequencer::session; the reply is a sequencer::answer, also when it is not ordered now
//   people   no arguments; the reply is all clients that are connected, each as | id u64 | node u64 |
//   listen   a stream: | client u64 | from u64 |; its items hold one event or more: the messages from number `from` on
//            (0: from now on), and changes of the cluster. The client counts as connected while the stream lasts.
//
//   submission   | sender u64 | n u64 | since_ns u64 | client u64 | text, up to the end |
//   answer       | sender u64 | n u64 | status u8 | number u64 |
//   event        | u8 1 | position: epoch u64, number u64, chain u64 | time_ns u64 | client u64 | text |
//                | u8 2 | keep u64 |
//                | u8 3 | node_status |
//   text         | length u32 | that many bytes of UTF-8 |           integers are little-endian
//
// A client works like this with any node, and continues with another one when the connection ends:
//
//   const node_status here = …status…;
//   sequencer::session mine(random_number, here.log_time_ns);    // once per client, not once per connection
//   mine.say(encode(message{101, "Hello"}).view());
//   while (const auto next = mine.next(now)) …submit, encode(*next)…;     // side by side, in this order
//   if (const auto done = mine.heard(*decode_answer(reply), now)) …"✓ seq=" done->index…;
//   mine.reconnected();                                          // each is ordered once, however often it is submitted
//
// The client id (101) is only a display name. The order identifies a client by the sender of its session.
#pragma once

#include <lockstep/base/bytes.hpp>
#include <lockstep/base/fields.hpp>
#include <lockstep/base/ids.hpp>
#include <lockstep/sequencer/message.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace lockstep::chat {

inline constexpr const char* cluster_name = "chat";
inline constexpr const char* client_purpose = "chat";
/// The same service for short requests. It is available even when the node has reached its client limit.
inline constexpr const char* question_purpose = "question";

/// With --election raft, a node also serves the method of kit/members/exchange.hpp.
enum method : std::uint32_t {
  status_method = 1,
  submit_method,
  listen_method,
  people_method,     ///< not on older nodes
  introduce_method,  ///< between nodes, and not on older ones: see neighbours.hpp
};

/// The error codes of the handlers; see rpc_status::remote_code().
enum refused : std::uint32_t {
  refused_malformed = 1,
  refused_too_long = 2,  ///< more than max_text_bytes
  /// submit: the outcome is not known yet. The session retries, as it does after a timeout.
  refused_unknown = 3,
};

inline constexpr std::size_t max_text_bytes = 16 << 10;
/// Keeps status updates small, however many clients there are.
inline constexpr std::size_t most_listed_clients = 50;

/// A chat message as its client sends it: the payload of a submission.
struct message {
  std::uint64_t client = 0;
  std::string_view text;  ///< not owned
};

struct member_status {
  node_id id = 0;
  std::string where;       ///< "127.0.0.1:5001", for its clients too
  bool connected = false;  ///< to the reporting node; true for that node itself
};

struct client_status {
  std::uint64_t id = 0;
  node_id at = 0;  ///< the node that it is connected to

  friend bool operator==(const client_status&, const client_status&) = default;
};

/// A node and its cluster, as that node sees them.
struct node_status {
  node_id node = 0;
  node_id leader = 0;             ///< 0: none is known
  epoch_t term = 0;               ///< the leader's
  position last;                  ///< the last delivered message; equal positions imply equal histories
  std::uint64_t log_time_ns = 0;  ///< for a sequencer::session that begins now
  std::string trouble;            ///< why messages are not ordered now, human-readable; or empty
  std::vector<member_status> members;
  /// The clients of all nodes, sorted by id; at most most_listed_clients.
  std::vector<client_status> clients;
};

/// A message with its place in the order.
struct ordered_message {
  position at;                ///< at.index is its number: seq
  std::uint64_t time_ns = 0;  ///< wall clock of the leader that numbered it
  std::uint64_t client = 0;
  std::string text;
  sequencer::sender_id sender = 0;  ///< of its submission, as is n; listeners do not receive these two
  std::uint64_t n = 0;

  friend bool operator==(const ordered_message&, const ordered_message&) = default;
};
/// The messages after number `keep` have left the order, and others replace them. Never sent with quorum acks.
struct truncated {
  index_t keep = 0;
};
using event = std::variant<ordered_message, truncated, node_status>;

struct listen_request {
  std::uint64_t client = 0;  ///< 0: does not count as a connected client
  index_t from = 0;
};

/// Encodes the payload of a submission.
byte_buffer encode(const message& of);
std::optional<message> decode_message(bytes_view payload);

void encode(byte_buffer& to, const sequencer::submission& of);
/// @return a view into `bytes`.
std::optional<sequencer::submission> decode_submission(bytes_view bytes);

void encode(byte_buffer& to, const sequencer::answer& of);
std::optional<sequencer::answer> decode_answer(bytes_view bytes);

void encode(byte_buffer& to, const listen_request& of);
std::optional<listen_request> decode_listen_request(bytes_view bytes);

void encode(byte_buffer& to, const node_status& of);
std::optional<node_status> decode_node_status(bytes_view bytes);

void encode(byte_buffer& to, const std::vector<client_status>& of);
std::optional<std::vector<client_status>> decode_clients(bytes_view bytes);

void encode_event(byte_buffer& to, const event& of);
void encode_event(byte_buffer& to, const ordered_message& of);
/// All events of an item, in order. @return nothing when it is malformed.
std::optional<std::vector<event>> decode_events(bytes_view item);

}  // namespace lockstep::chat
